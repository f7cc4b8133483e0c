/** Requests that can alter what agents run. Each has a dry run, which answers with the effect. */
import { keepPreviousData, queryOptions } from '@tanstack/react-query'
import type { ChangeRequest, Effect, ExpectedDrop } from './types'

export interface ApprovalOptions {
  /** The reason for the change, for its approver and the timeline. */
  comment?: string
  /** The reason why an administrator skips the approval. */
  skip_approval?: string
}

export interface ChangeOptions extends ApprovalOptions {
  dry_run?: boolean
  max_affected?: number
  /** The reason to skip the plan. */
  skip_plan?: string
  /** The ids of the open rollouts whose plans end, separated by commas. */
  replaces?: string
  /** Whether the gates only pause, so that lost data returns no agent. */
  one_way?: boolean
  allow_missing?: boolean
  expected_drop?: ExpectedDrop
}

export interface Change<T extends { effect?: Effect } = { effect?: Effect }> {
  /** Everything that the request depends on. The dry run is repeated when it differs. */
  key: unknown[]
  /** Whether the request has no place for a comment. */
  lacksComment?: boolean
  /** Sends the request. A real deletion has no answer. A change that needs approval answers with a change request. */
  send: (options: ChangeOptions) => Promise<T | ChangeRequest | undefined>
}

export const isChangeRequest = (answer: object | undefined): answer is ChangeRequest =>
  answer !== undefined && 'requested_by' in answer

/** A dry run scans the fleet, so neither events nor writes repeat it. */
export const dryRunQuery = <T extends { effect?: Effect }>(change: Change<T> | undefined, options: ChangeOptions) =>
  queryOptions({
    queryKey: ['dry-run', change?.key, options],
    queryFn: async () => ((await change?.send({ ...options, dry_run: true })) ?? null) as T | null,
    placeholderData: keepPreviousData,
    staleTime: 'static',
    gcTime: 0,
    retry: false,
  })
