import { queryOptions } from '@tanstack/react-query'
import { answer, api } from './client'
import { POLLED } from './refresh'

/** Counts and problems of the fleet and the cluster. The cost does not depend on the size of the fleet. */
export const summaryQuery = queryOptions({
  queryKey: ['summary'],
  queryFn: () => answer(api.GET('/api/v1/summary')),
  ...POLLED,
})
