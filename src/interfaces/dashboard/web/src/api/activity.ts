import { infiniteQueryOptions, queryOptions } from '@tanstack/react-query'
import { unwrap, api } from './client'
import { BY_EVENTS } from './refresh'

interface ActivityFilter {
  actor?: string
  /** The prefix of actions, such as `group`, `rollout` or `node`. */
  kind?: string
  text?: string
  since?: string
  until?: string
}

const PAGE = 100

export const listActivity = (query: ActivityFilter & { limit: number; continue?: string }) =>
  unwrap(api.GET('/api/v1/activity', { params: { query } }))

export const activityQuery = (filter: ActivityFilter) =>
  infiniteQueryOptions({
    queryKey: ['activity', filter],
    queryFn: ({ pageParam }) => listActivity({ ...filter, limit: PAGE, continue: pageParam }),
    initialPageParam: undefined as string | undefined,
    getNextPageParam: (last) => last.continue ?? undefined,
    maxPages: 20,
    ...BY_EVENTS,
  })

/** The changes that skipped a plan in an emergency, from this time on. */
export const emergenciesQuery = (since: string) =>
  queryOptions({
    queryKey: ['activity', 'emergencies', since],
    queryFn: async () => {
      const query = { kind: 'change', since, limit: PAGE }
      const { items } = await unwrap(api.GET('/api/v1/activity', { params: { query } }))
      return items.filter(({ action }) => action === 'change.now')
    },
    ...BY_EVENTS,
  })
