import { queryOptions } from '@tanstack/react-query'
import { api, unwrap, unwrapWrite } from './client'
import { POLLED } from './refresh'

/** A cluster holds no more. */
const TEAMS_MAX = 1_000

const one = (name: string) => ({ params: { path: { name } } })

export const teamsQuery = queryOptions({
  queryKey: ['teams'],
  queryFn: async () => (await unwrap(api.GET('/api/v1/teams', { params: { query: { limit: TEAMS_MAX } } }))).items,
  ...POLLED,
})

export const putTeam = (name: string, description: string) =>
  unwrapWrite(api.PUT('/api/v1/teams/{name}', { ...one(name), body: { description } }))
export const deleteTeam = (name: string) => unwrapWrite(api.DELETE('/api/v1/teams/{name}', one(name)))
