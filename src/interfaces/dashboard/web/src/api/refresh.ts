/**
 * When queries are refetched. Events keep most of them current (`live/`); the intervals cover
 * data without events, and detect a node that stopped answering.
 */
import { useQueryClient, type QueryKey } from '@tanstack/react-query'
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

/** Returns the function that refetches the queries below a key, or all queries, after a write. */
export function useRefresh() {
  const client = useQueryClient()
  return async (queryKey?: QueryKey) => {
    // A pending response may be older than the write. Invalidation alone would accept it for a query that has no data
    // yet or is not shown. A static query is never refetched, so its request must go on.
    await client.cancelQueries({ queryKey, predicate: (query) => !query.isStatic() })
    await client.invalidateQueries({ queryKey })
  }
}
