/** Requests that can alter what agents run. Each has a dry run, which answers with the effect. */
import { keepPreviousData, queryOptions } from '@tanstack/react-query'
import type { Effect, ExpectedDrop } from './types'

export interface ChangeOptions {
  dry_run?: boolean
  max_affected?: number
  /** The reason for an emergency, which skips the plan. */
  now?: string
  /** The ids of the open rollouts whose plans end, separated by commas. */
  replaces?: string
  allow_missing?: boolean
  expected_drop?: ExpectedDrop
}

export interface Change<T extends { effect?: Effect } = { effect?: Effect }> {
  /** Everything that the request depends on. The dry run is repeated when it differs. */
  key: unknown[]
  /** Sends the request. A real deletion has no answer. */
  send: (options: ChangeOptions) => Promise<T | undefined>
}

/** A dry run scans the fleet, so neither events nor writes repeat it. */
export const dryRunQuery = <T extends { effect?: Effect }>(change: Change<T> | undefined, options: ChangeOptions) =>
  queryOptions({
    queryKey: ['dry-run', change?.key, options],
    queryFn: async () => (await change?.send({ ...options, dry_run: true })) ?? null,
    placeholderData: keepPreviousData,
    staleTime: 'static',
    gcTime: 0,
    retry: false,
  })
