import { queryOptions } from '@tanstack/react-query'
import { unwrap, api } from './client'
import { POLLED } from './refresh'

/** Counts and problems of the fleet and the cluster. The cost does not depend on the size of the fleet. */
export const summaryQuery = queryOptions({
  queryKey: ['summary'],
  queryFn: () => unwrap(api.GET('/api/v1/summary')),
  ...POLLED,
})
