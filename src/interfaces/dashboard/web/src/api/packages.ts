import { queryOptions } from '@tanstack/react-query'
import { is, printFilter } from '~/filter/terms'
import { listRows } from './agents'
import { api, unwrap, unwrapWrite } from './client'
import { BY_EVENTS, POLLED } from './refresh'
import type { Package } from './types'

export const packagesQuery = queryOptions({
  queryKey: ['packages'],
  queryFn: async () => (await unwrap(api.GET('/api/v1/packages', { params: { query: { limit: 1000 } } }))).items,
  ...POLLED,
})

export const deletePackage = ({ name, version }: Package) =>
  unwrapWrite(api.DELETE('/api/v1/packages/{name}/versions/{version}', { params: { path: { name, version } } }))

/** The members of a group by the state of their collectors, with some that have failed and some that download. */
export const upgradeQuery = (group: string) =>
  queryOptions({
    queryKey: ['agents', 'counts', { upgrade: group }],
    queryFn: async ({ signal }) => {
      const query = {
        filter: printFilter([is('group', group), { ...is('state', 'left'), operator: '!=' }]),
        by: 'collector_state',
      }
      const counts =
        (await unwrap(api.GET('/api/v1/agents/counts', { params: { query }, signal }))).by.collector_state ?? {}
      const some = async (state: string, limit: number) =>
        counts[state]
          ? (await listRows({ filter: `${query.filter}, collector_state=${state}`, limit }, signal)).items
          : []
      return { counts, failed: await some('failed', 100), downloading: await some('downloading', 5) }
    },
    ...BY_EVENTS,
    // No event tells the progress of a download.
    refetchInterval: ({ state }) => (state.data?.counts.downloading ? 3_000 : 15_000),
  })
