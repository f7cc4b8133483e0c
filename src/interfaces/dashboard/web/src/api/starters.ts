import { keepPreviousData, queryOptions } from '@tanstack/react-query'
import { unwrap, api, unwrapWrite } from './client'
import type { StarterChoice } from './types'

/** The starter parts. They change only with the release of Ampora. */
export const startersQuery = queryOptions({
  queryKey: ['starters'],
  queryFn: () => unwrap(api.GET('/api/v1/starters')),
  staleTime: Infinity,
})

/** The file that a choice of starter parts gives. Nothing is stored. */
export const starterFileQuery = (body: StarterChoice) =>
  queryOptions({
    queryKey: ['starter-file', body],
    queryFn: ({ signal }) => unwrapWrite(api.POST('/api/v1/starters/combine', { body, signal })),
    placeholderData: keepPreviousData,
    staleTime: Infinity,
    gcTime: 0,
    retry: false,
  })
