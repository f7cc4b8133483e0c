import { infiniteQueryOptions, queryOptions } from '@tanstack/react-query'
import { api, unwrap, unwrapWrite } from './client'
import { BY_EVENTS } from './refresh'
import type { ChangeRequest } from './types'

/** Change requests without their diffs, newest first. */
export const changeRequestsQuery = (filter: { group?: string; state?: ChangeRequest['state'] }) =>
  infiniteQueryOptions({
    queryKey: ['change-requests', 'list', filter],
    queryFn: ({ pageParam }) =>
      unwrap(api.GET('/api/v1/change-requests', { params: { query: { ...filter, limit: 100, continue: pageParam } } })),
    initialPageParam: undefined as string | undefined,
    getNextPageParam: (last) => last.continue ?? undefined,
    select: ({ pages }) => pages.flatMap((page) => page.items),
    ...BY_EVENTS,
  })

export const changeRequestQuery = (id: string) =>
  queryOptions({
    queryKey: ['change-requests', id],
    queryFn: () => unwrap(api.GET('/api/v1/change-requests/{id}', { params: { path: { id } } })),
    ...BY_EVENTS,
  })

export type Decision = 'approve' | 'reject' | 'withdraw'

export const decide = (id: string, decision: Decision, comment: string) =>
  unwrapWrite(api.POST(`/api/v1/change-requests/{id}/${decision}`, { params: { path: { id } }, body: { comment } }))
