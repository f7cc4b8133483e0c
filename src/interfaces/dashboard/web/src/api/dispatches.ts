/** Dispatches to many agents: the node fixes the set when it receives the request. */
import { queryOptions } from '@tanstack/react-query'
import { unwrap, api, unwrapWrite } from './client'
import type { Dispatch, DispatchPreview, NewDispatch } from './types'

export type DispatchAction = 'restart' | 'push_config'

/** Individually selected rows, or all matches of a filter with exceptions. */
export type DispatchTarget = { agents: string[] } | { filter: string; except: string[] }

const bodyOf = (action: DispatchAction, target: DispatchTarget): NewDispatch => ({
  action: action === 'restart' ? { restart: {} } : { push_config: {} },
  target: 'filter' in target ? { ...target, filter: target.filter || '*' } : target,
})

/** Counts the agents that a dispatch would affect and skip. */
export const dispatchPreviewQuery = (action: DispatchAction, choice: DispatchTarget) =>
  queryOptions({
    queryKey: ['dispatch-preview', action, choice],
    queryFn: () =>
      unwrapWrite(
        api.POST('/api/v1/dispatches', { params: { query: { dry_run: true } }, body: bodyOf(action, choice) }),
      ) as Promise<DispatchPreview>,
    // The count is part of the request. If it changed after a lost response, trying again would be a second dispatch.
    staleTime: 'static',
    gcTime: 0,
  })

/** Refused if it would reach more agents than `atMost`, the number that was confirmed. */
export const dispatch = (action: DispatchAction, choice: DispatchTarget, atMost: number, atOnce: boolean) => {
  const plan = atOnce ? { plan: 'all-at-once' as const } : {}
  return unwrapWrite(
    api.POST('/api/v1/dispatches', { body: { ...bodyOf(action, choice), ...plan, max_affected: atMost } }),
  ) as Promise<Dispatch>
}

const FOLLOW_MS = 2_000

export const dispatchQuery = (id: string) =>
  queryOptions({
    queryKey: ['dispatches', id],
    queryFn: () => unwrap(api.GET('/api/v1/dispatches/{id}', { params: { path: { id }, query: { limit: 1 } } })),
    refetchInterval: ({ state }) => (state.data?.state === 'done' ? false : FOLLOW_MS),
  })
