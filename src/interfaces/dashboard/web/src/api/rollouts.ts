import { infiniteQueryOptions, queryOptions } from '@tanstack/react-query'
import { isOpen } from '~/domain/rollout'
import type { Change } from './changes'
import { unwrap, api, unwrapWrite } from './client'
import { BY_EVENTS } from './refresh'
import type { operations } from './schema'
import type { NewRollout, Rollout, RolloutPreview } from './types'

type ListQuery = operations['list_rollouts']['parameters']['query']

export const listRollouts = (query: { group?: string; state?: string; limit: number; continue?: string }) =>
  unwrap(api.GET('/api/v1/rollouts', { params: { query: query as ListQuery } }))

/** Rollouts, newest first. */
export const rolloutsQuery = (filter: { group?: string; state?: string } = {}) =>
  infiniteQueryOptions({
    queryKey: ['rollouts', 'list', filter],
    queryFn: ({ pageParam }) => listRollouts({ ...filter, limit: 100, continue: pageParam }),
    initialPageParam: undefined as string | undefined,
    getNextPageParam: (last) => last.continue ?? undefined,
    select: ({ pages }) => pages.flatMap((page) => page.items),
    ...BY_EVENTS,
  })

export const rolloutQuery = (id: string) =>
  queryOptions({
    queryKey: ['rollouts', id],
    queryFn: () => unwrap(api.GET('/api/v1/rollouts/{id}', { params: { path: { id } } })),
    ...BY_EVENTS,
  })

/** The open rollout of a group, which a new rollout would supersede. */
export const openRolloutQuery = (group: string) =>
  queryOptions({
    queryKey: ['rollouts', 'open', group],
    queryFn: async () => {
      const { items } = await unwrap(api.GET('/api/v1/rollouts', { params: { query: { group, limit: 1 } } }))
      return items.find(isOpen) ?? null
    },
    enabled: group !== '',
  })

/** Validates a plan and names the agents of its stages. Events do not repeat it, because it scans the fleet. */
export const rolloutPreviewQuery = (body: NewRollout) =>
  queryOptions({
    queryKey: ['rollout-preview', body],
    queryFn: ({ signal }) =>
      unwrap(
        api.POST('/api/v1/rollouts', { params: { query: { dry_run: true } }, body, signal }),
      ) as Promise<RolloutPreview>,
    retry: false,
    gcTime: 0,
  })

/** A dry run answers with a preview, and the real request with the rollout. */
export const startRollout = (rollout: NewRollout): Change<Rollout | RolloutPreview> => ({
  key: ['start', rollout],
  send: ({ dry_run, comment, skip_approval, ...options }) =>
    unwrapWrite(
      api.POST('/api/v1/rollouts', {
        params: { query: { dry_run, comment, skip_approval } },
        body: { ...rollout, ...options },
      }),
    ),
})

export const rollBack = (id: string): Change => ({
  key: ['rollback', id],
  lacksComment: true,
  send: ({ dry_run }) =>
    unwrapWrite(api.POST('/api/v1/rollouts/{id}/rollback', { params: { path: { id }, query: { dry_run } } })),
})

export const pauseAllRollouts = () => unwrapWrite(api.POST('/api/v1/rollouts/pause'))

export type RolloutCommand = 'pause' | 'resume' | 'promote' | 'cancel'

/** Steers a rollout. `promote` ends only the stage that is open in `seen`, or the wait for its start time. */
export function steerRollout(seen: Rollout, command: RolloutCommand) {
  const path = { id: seen.id }
  if (command !== 'promote') return unwrapWrite(api.POST(`/api/v1/rollouts/{id}/${command}`, { params: { path } }))
  const stage_index = seen.stage_index ?? (seen.plan === 'staged' ? -1 : undefined)
  return unwrapWrite(api.POST('/api/v1/rollouts/{id}/promote', { params: { path, query: { stage_index } } }))
}
