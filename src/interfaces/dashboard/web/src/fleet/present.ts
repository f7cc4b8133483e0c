import { useQuery } from '@tanstack/react-query'
import { memberCountsQuery, NOT_LEFT } from '~/api/counts'
import { summaryQuery } from '~/api/summary'
import { is, parseFilter, printFilter } from '~/filter/terms'

/** Narrows a filter to the agents that have not left, unless it asks for those or for a name. */
export function usePresent(filter: string) {
  const hasAny = Boolean(useQuery(summaryQuery).data?.agents.left)
  return hasAny && !/\b(left|text)\b/.test(filter)
    ? printFilter(parseFilter(filter).concat(parseFilter(NOT_LEFT)))
    : filter
}

export const useMemberCounts = (group: string) =>
  useQuery(memberCountsQuery(usePresent(printFilter([is('group', group)]))))
