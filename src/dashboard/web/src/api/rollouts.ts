import { infiniteQueryOptions, queryOptions } from '@tanstack/react-query'
import { isOpen } from '~/domain/rollout'
import { unwrap, api, unwrapWrite } from './client'
import { BY_EVENTS } from './refresh'

/** Rollouts, newest first. */
export const rolloutsQuery = infiniteQueryOptions({
  queryKey: ['rollouts', 'list'],
  queryFn: ({ pageParam }) =>
    unwrap(api.GET('/api/v1/rollouts', { params: { query: { limit: 100, continue: pageParam } } })),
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

export type RolloutChange = 'pause' | 'resume' | 'rollback'

export const changeRollout = (id: string, change: RolloutChange) =>
  unwrapWrite(api.POST(`/api/v1/rollouts/{id}/${change}`, { params: { path: { id } } }))
