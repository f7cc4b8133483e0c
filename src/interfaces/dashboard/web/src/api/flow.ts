/** The data that collectors receive, send and lose, and their own logs. No event announces a change of either. */
import { keepPreviousData, queryOptions } from '@tanstack/react-query'
import { api, unwrap, unwrapWrite } from './client'
import { POLLED } from './refresh'
import type { FleetFlow, Signal } from './types'

/** Each collector reports once a minute. The figures must not lag far behind the list of problems, which is live. */
const REPORT_MS = 15_000
const FIRST_REPORT_MS = 5_000
const LOG_MS = 2_000

const awaitsReports = ({ agents, silent }: FleetFlow) =>
  agents.reporting === 0 && silent.some(({ cause }) => cause === 'starting')

/** The flow of the agents that match a filter. With `since`, the rates are means. */
export const flowQuery = (query: { filter?: string; since?: string; until?: string } = {}) =>
  queryOptions({
    queryKey: ['flow', 'fleet', query],
    queryFn: ({ signal }) => unwrap(api.GET('/api/v1/flow', { params: { query }, signal })),
    placeholderData: keepPreviousData,
    refetchInterval: ({ state: { data } }) => (data && awaitsReports(data) ? FIRST_REPORT_MS : REPORT_MS),
  })

export const VOLUME_BY = ['service', 'namespace', 'workload', 'destination'] as const

export const volumeQuery = (query: {
  by: (typeof VOLUME_BY)[number]
  signal: Signal
  group?: string
  since?: string
}) =>
  queryOptions({
    queryKey: ['flow', 'volume', query],
    queryFn: () => unwrap(api.GET('/api/v1/volume', { params: { query } })),
    ...POLLED,
  })

export const agentFlowQuery = (uid: string) =>
  queryOptions({
    queryKey: ['flow', 'agent', uid],
    queryFn: () => unwrap(api.GET('/api/v1/agents/{uid}/flow', { params: { path: { uid } } })),
    ...POLLED,
  })

export const agentLogsQuery = (uid: string) =>
  queryOptions({
    queryKey: ['logs', uid],
    queryFn: () => unwrap(api.GET('/api/v1/agents/{uid}/logs', { params: { path: { uid } } })),
    refetchInterval: ({ state }) => (state.data?.until ? LOG_MS : REPORT_MS),
    gcTime: 0,
  })

/** Lets the stream of a collector's log end after this time; 0 ends it now. */
export const streamLogs = (uid: string, seconds: number) =>
  unwrapWrite(api.POST('/api/v1/agents/{uid}/logs', { params: { path: { uid } }, body: { seconds } }))
