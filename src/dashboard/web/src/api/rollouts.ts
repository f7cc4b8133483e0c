import { infiniteQueryOptions, queryOptions } from '@tanstack/react-query'
import { isOpen } from '~/domain/rollout'
import { unwrap, api, unwrapWrite } from './client'
import { BY_EVENTS } from './refresh'
import type { operations } from './schema'
import type { NewRollout, Rollout, RolloutPreview } from './types'

type ListQuery = operations['list_rollouts']['parameters']['query']

/** Rollouts, newest first. */
export const rolloutsQuery = (filter: { group?: string; state?: string } = {}) =>
  infiniteQueryOptions({
    queryKey: ['rollouts', 'list', filter],
    queryFn: ({ pageParam }) =>
      unwrap(
        api.GET('/api/v1/rollouts', {
          params: { query: { ...(filter as ListQuery), limit: 100, continue: pageParam } },
        }),
      ),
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

export const startRollout = (body: NewRollout) =>
  unwrapWrite(api.POST('/api/v1/rollouts', { body })) as Promise<Rollout>

export type RolloutChange = 'pause' | 'resume' | 'advance' | 'rollback' | 'cancel'

/** Changes a rollout. `advance` ends only the given stage, or the wait for the start time if it is null. */
export const changeRollout = (id: string, change: RolloutChange, stage: number | null) =>
  change === 'advance'
    ? unwrapWrite(
        api.POST('/api/v1/rollouts/{id}/advance', { params: { path: { id }, query: { stage: stage ?? -1 } } }),
      )
    : unwrapWrite(api.POST(`/api/v1/rollouts/{id}/${change}`, { params: { path: { id } } }))
