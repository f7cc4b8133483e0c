import { useQuery } from '@tanstack/react-query'
import { summaryQuery } from '~/api/summary'

/** Returns the open incidents, worst first. */
export const useIncidents = () => useQuery(summaryQuery).data?.incidents ?? []
