/**
 * Refetch intervals. Events keep most queries current (`live/`); the intervals cover
 * data without events, and detect a node that stopped answering.
 */
import { ApiError } from './client'

interface PolledQuery {
  state: { error: Error | null }
}

/** Polling stops if the resource does not exist or the session has ended. */
const isFinal = (error: Error | null) => error instanceof ApiError && [401, 404].includes(error.status)

const every = (interval: number) => ({
  refetchInterval: ({ state }: PolledQuery) => (isFinal(state.error) ? false : interval),
})

/** For queries that events keep current. */
export const BY_EVENTS = every(60_000)
/** For queries without events. */
export const POLLED = every(15_000)
