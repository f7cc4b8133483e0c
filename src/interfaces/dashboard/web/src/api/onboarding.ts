import { keepPreviousData, queryOptions } from '@tanstack/react-query'
import { unwrap, api } from './client'

export type OnboardingKind = 'supervisor' | 'extension' | 'kubernetes' | 'client'

/** How to connect an agent of a kind, with the addresses of this cluster. */
export const onboardingQuery = (kind: OnboardingKind) =>
  queryOptions({
    queryKey: ['onboarding', kind],
    queryFn: () => unwrap(api.GET('/api/v1/onboarding/{kind}', { params: { path: { kind } } })),
    placeholderData: keepPreviousData,
    gcTime: 0,
  })
