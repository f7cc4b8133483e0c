import { useQuery } from '@tanstack/react-query'
import { summaryQuery } from '~/api/summary'
import { incidentsOf } from '~/domain/incidents'

/** Returns the open incidents, worst first. */
export const useIncidents = () => incidentsOf(useQuery(summaryQuery).data?.attention)
