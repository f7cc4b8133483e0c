import { queryOptions } from '@tanstack/react-query'
import { unwrap, api } from './client'
import { POLLED } from './refresh'

/** The name of this cluster and its regions. The node answers from memory. */
export const regionsQuery = queryOptions({
  queryKey: ['regions'],
  queryFn: () => unwrap(api.GET('/api/v1/regions')),
  ...POLLED,
})
