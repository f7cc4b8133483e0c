import { keepPreviousData, queryOptions } from '@tanstack/react-query'
import { is, membersFilter, type Operator, type Term } from '~/filter/terms'
import { unwrap, api } from './client'
import { BY_EVENTS } from './refresh'

/** The term that leaves out the agents which have said goodbye. */
export const NOT_LEFT = 'state!=left'

/**
 * How many agents match, by state, configuration, flow and version. Each is counted without the filter's own term
 * for it, so that the other values stay visible.
 */
export const agentCountsQuery = (filter = '') =>
  queryOptions({
    queryKey: ['agents', 'counts', filter],
    queryFn: ({ signal }) => {
      const query = { filter: filter || undefined, by: 'state,config_state,flow,agent_version', facets: true }
      return unwrap(api.GET('/api/v1/agents/counts', { params: { query }, signal }))
    },
    placeholderData: keepPreviousData,
    ...BY_EVENTS,
  })

/** The members of a group by state, by configuration state and by the version of their software. */
export const memberCountsQuery = (filter: string) =>
  queryOptions({
    queryKey: ['agents', 'counts', { members: filter }],
    queryFn: ({ signal }) => {
      const query = { filter, by: 'state,config_reason,config_state,agent_version' }
      return unwrap(api.GET('/api/v1/agents/counts', { params: { query }, signal }))
    },
    ...BY_EVENTS,
  })

/** The number of a group's members that a selector matches. */
export const matchingMembersQuery = (group: string, selector: string) =>
  queryOptions({
    queryKey: ['agents', 'counts', { group, selector }],
    queryFn: async ({ signal }) => {
      const query = { filter: membersFilter(group, selector), by: 'state' }
      return (await unwrap(api.GET('/api/v1/agents/counts', { params: { query }, signal }))).total
    },
    ...BY_EVENTS,
  })

/** The numbers of matching agents in the groups that have the most. */
export const groupCountsQuery = (filter: string) =>
  queryOptions({
    queryKey: ['agents', 'counts', { byGroup: filter }],
    queryFn: async ({ signal }) => {
      const query = { filter, by: 'group' }
      return (await unwrap(api.GET('/api/v1/agents/counts', { params: { query }, signal }))).by.group ?? {}
    },
    placeholderData: keepPreviousData,
    ...BY_EVENTS,
  })

/** A complete term to add or, if `term` is missing, a key that still needs a value. */
export interface Suggestion {
  key: string
  term?: Term
  count: number
}

/** Completions for `text` in a filter. */
export const suggestionsQuery = (filter: string, text: string) =>
  queryOptions({
    queryKey: ['agents', 'suggestions', filter, text],
    queryFn: async ({ signal }): Promise<Suggestion[]> => {
      const query = { filter: filter || undefined, text: text || undefined }
      const { items } = await unwrap(api.GET('/api/v1/agents/suggestions', { params: { query }, signal }))
      return items.map((item) =>
        'value' in item
          ? {
              key: item.key,
              term: { ...is(item.key, item.value), operator: (item.operator ?? '=') as Operator },
              count: item.count,
            }
          : { key: item.key, count: item.values },
      )
    },
    placeholderData: keepPreviousData,
    staleTime: 10_000,
  })
