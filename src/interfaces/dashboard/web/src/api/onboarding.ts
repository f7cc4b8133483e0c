import { keepPreviousData, queryOptions } from '@tanstack/react-query'
import { unwrap, api } from './client'

export type OnboardingKind = 'supervisor' | 'extension' | 'kubernetes' | 'client'

/** The choice among the recipes for Kubernetes. */
export interface Recipe {
  role: 'node' | 'gateway'
  helm_values: boolean
}

/** How to connect an agent of a kind, with the addresses of this cluster. */
export const onboardingQuery = (kind: OnboardingKind, query?: Recipe) =>
  queryOptions({
    queryKey: ['onboarding', kind, query],
    queryFn: () => unwrap(api.GET('/api/v1/onboarding/{kind}', { params: { path: { kind }, query } })),
    placeholderData: keepPreviousData,
    gcTime: 0,
  })
