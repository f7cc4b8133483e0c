/** Events by the clock, and the incidents of the past. */
import { infiniteQueryOptions, keepPreviousData, queryOptions } from '@tanstack/react-query'
import { api, unwrap } from './client'
import { POLLED } from './refresh'
import type { operations } from './schema'

export type TimelineFilter = Omit<NonNullable<operations['list_timeline']['parameters']['query']>, 'limit' | 'continue'>

export const listEvents = (query: TimelineFilter & { limit: number; continue?: string }) =>
  unwrap(api.GET('/api/v1/timeline', { params: { query } }))

/** Events, newest first. No event of the stream announces those of a single agent. */
export const timelineQuery = (filter: TimelineFilter, limit = 100) =>
  infiniteQueryOptions({
    queryKey: ['timeline', 'events', filter, limit],
    queryFn: ({ pageParam }) => listEvents({ ...filter, limit, continue: pageParam }),
    initialPageParam: undefined as string | undefined,
    getNextPageParam: (last) => last.continue ?? undefined,
    select: ({ pages }) => pages.flatMap((page) => page.items),
    placeholderData: keepPreviousData,
    maxPages: 20,
    ...POLLED,
  })

/** What the pages that {@link timelineQuery} has loaded may lack. It shares their requests. */
export const coverageQuery = (filter: TimelineFilter) =>
  infiniteQueryOptions({
    ...timelineQuery(filter),
    select: ({ pages }) => ({
      gaps: [...new Set(pages.flatMap((page) => page.coverage?.gaps ?? []).map((gap) => gap.text))],
      completeSince: pages.at(-1)?.coverage?.complete_since,
    }),
  })

/** The open incidents, and the latest closed ones. */
export const incidentsQuery = (group?: string) =>
  queryOptions({
    queryKey: ['timeline', 'incidents', group],
    queryFn: async () => {
      const query = { state: 'all', group, limit: 500 } as const
      return (await unwrap(api.GET('/api/v1/incidents', { params: { query } }))).items
    },
    ...POLLED,
  })
