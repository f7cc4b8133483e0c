import { keepPreviousData, queryOptions } from '@tanstack/react-query'
import { api, unwrap, unwrapWrite } from './client'
import { BY_EVENTS } from './refresh'
import type { NewPolicy } from './types'

/** The policies, with their violations in one group or in all. */
export const policiesQuery = (group?: string) =>
  queryOptions({
    queryKey: ['policies', group],
    queryFn: async () =>
      (await unwrap(api.GET('/api/v1/policies', { params: { query: { group, limit: 1000 } } }))).items,
    ...BY_EVENTS,
  })

/** The policies that come with Ampora. They change only with its release. */
export const policyLibraryQuery = queryOptions({
  queryKey: ['policy-library'],
  queryFn: async () => (await unwrap(api.GET('/api/v1/policy-library'))).items,
  staleTime: 'static',
})

export const putPolicy = (name: string, body: NewPolicy, dry_run?: boolean) =>
  unwrapWrite(api.PUT('/api/v1/policies/{name}', { params: { path: { name }, query: { dry_run } }, body }))
export const deletePolicy = (name: string) =>
  unwrapWrite(api.DELETE('/api/v1/policies/{name}', { params: { path: { name } } }))

/** Tries a policy on every group, without saving it. */
export const policyTrialQuery = (name: string, body: NewPolicy) =>
  queryOptions({
    queryKey: ['policy-trial', name, body],
    queryFn: () => putPolicy(name, body, true),
    placeholderData: keepPreviousData,
    staleTime: 'static',
    gcTime: 0,
    retry: false,
  })
