import { queryOptions } from '@tanstack/react-query'
import type { Change } from './changes'
import { unwrap, api, exists, unwrapWrite } from './client'
import { POLLED } from './refresh'
import type { PutSecret, Secret } from './types'

/** A cluster holds no more. */
const SECRETS_MAX = 1_000

export const secretsQuery = queryOptions({
  queryKey: ['secrets', 'list'],
  queryFn: async () => (await unwrap(api.GET('/api/v1/secrets', { params: { query: { limit: SECRETS_MAX } } }))).items,
  ...POLLED,
})

export const secretsKeyQuery = queryOptions({
  queryKey: ['secrets', 'key'],
  queryFn: () => unwrap(api.GET('/api/v1/secrets-key')),
  ...POLLED,
})

export const secretExists = (name: string, team?: string) =>
  exists(unwrap(api.GET('/api/v1/secrets/{name}', { params: { path: { name }, query: { team } } })))

export const putSecret = (name: string, body: PutSecret): Change<Secret> => ({
  key: ['secret', name, body],
  send: ({ allow_missing: _, ...query }) =>
    unwrapWrite(api.PUT('/api/v1/secrets/{name}', { params: { path: { name }, query }, body })),
})

export const deleteSecret = ({ name, team }: Secret) =>
  unwrapWrite(api.DELETE('/api/v1/secrets/{name}', { params: { path: { name }, query: { team } } }))

export const exportSecretsKey = () => unwrapWrite(api.POST('/api/v1/secrets-key/export'))
