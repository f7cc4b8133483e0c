import { infiniteQueryOptions } from '@tanstack/react-query'
import { unwrap, api } from './client'
import { BY_EVENTS } from './refresh'

interface ActivityFilter {
  actor?: string
  /** The prefix of actions, such as `group`, `rollout` or `node`. */
  kind?: string
}

const PAGE = 100

export const activityQuery = (filter: ActivityFilter) =>
  infiniteQueryOptions({
    queryKey: ['activity', filter],
    queryFn: ({ pageParam }) =>
      unwrap(api.GET('/api/v1/activity', { params: { query: { ...filter, limit: PAGE, continue: pageParam } } })),
    initialPageParam: undefined as string | undefined,
    getNextPageParam: (last) => last.continue ?? undefined,
    maxPages: 20,
    ...BY_EVENTS,
  })
