/** Real records from the taps of groups, and replays of them. No event announces a change of a sample. */
import { keepPreviousData, queryOptions } from '@tanstack/react-query'
import { api, unwrap, unwrapWrite } from './client'
import { POLLED } from './refresh'
import type { NewReplay, NewSample } from './types'

const OPEN_MS = 1_000

/** Each reading is audited, and a replay starts collectors. So only the user repeats one. */
const ON_REQUEST = { staleTime: 'static', retry: false, retryOnMount: false } as const

export const samplesQuery = queryOptions({
  queryKey: ['samples', 'all'],
  queryFn: async () => (await unwrap(api.GET('/api/v1/samples'))).items,
  ...POLLED,
})

export const groupSamplesQuery = (name: string) =>
  queryOptions({
    queryKey: ['samples', 'group', name],
    queryFn: () => unwrap(api.GET('/api/v1/groups/{name}/samples', { params: { path: { name } } })),
    refetchInterval: (query) =>
      query.state.data?.items.some(({ state }) => state === 'open') ? OPEN_MS : POLLED.refetchInterval(query),
  })

export const takeSample = (name: string, body: NewSample, dry_run?: true) =>
  unwrapWrite(api.POST('/api/v1/groups/{name}/samples', { params: { path: { name }, query: { dry_run } }, body }))

/** The sample that a request would take, with its cost. */
export const samplePreviewQuery = (name: string, body: NewSample) =>
  queryOptions({
    queryKey: ['dry-run', 'sample', name, body],
    queryFn: () => takeSample(name, body, true),
    ...ON_REQUEST,
    gcTime: 0,
  })

export const deleteSample = (id: string) =>
  unwrapWrite(api.DELETE('/api/v1/samples/{id}', { params: { path: { id } } }))

/** Returns a sample as lines of OTLP JSON, in which made-up values replace personal data. */
export const exportSample = async (id: string) =>
  (await unwrapWrite(api.POST('/api/v1/samples/{id}/exports', { params: { path: { id } }, body: {} }))).lines

/** The records that were tapped before an exporter, or else at the entrances. */
export const recordsQuery = (id: string, query: { exporter?: string; sensitive?: boolean }) =>
  queryOptions({
    queryKey: ['records', id, query],
    queryFn: () => unwrap(api.GET('/api/v1/samples/{id}/records', { params: { path: { id }, query } })),
    ...ON_REQUEST,
  })

/** `running` is the hash of what the group runs, on which the result depends. */
export const replayQuery = (id: string, running: string | undefined, body: NewReplay) =>
  queryOptions({
    queryKey: ['replay', id, running, body],
    queryFn: () => unwrapWrite(api.POST('/api/v1/samples/{id}/replays', { params: { path: { id } }, body })),
    placeholderData: keepPreviousData,
    ...ON_REQUEST,
  })

export const savingsQuery = (id: string, running: string | undefined) =>
  queryOptions({
    queryKey: ['savings', id, running],
    queryFn: () => unwrap(api.GET('/api/v1/samples/{id}/savings', { params: { path: { id } } })),
    ...ON_REQUEST,
  })
