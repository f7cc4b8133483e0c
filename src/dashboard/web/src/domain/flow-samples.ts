/** Builds answers of `GET /flow` for unit tests. All their traffic is logs. */
import type { FleetFlow, Rates } from '~/api/types'

const AGENTS = { total: 2, reporting: 2, losing: 0, off: 0 }

export const rates = (some: Partial<Rates> = {}): Rates => ({
  ...{ accepted: 0, refused: 0, filtered: 0, sent: 0, failed: 0, queue_share: null },
  ...some,
})

export const signals = (logs: Partial<Rates>) => ({ traces: rates(), metrics: rates(), logs: rates(logs) })

export const group = (name: string, tier: number, logs: Partial<Rates>): FleetFlow['groups'][number] => ({
  name,
  tier,
  telemetry: 'on',
  agents: AGENTS,
  signals: signals(logs),
})

/** A name with a port is a destination, and any other is a group. */
export const edge = (from: string, to: string, sent: number, failed = 0): FleetFlow['edges'][number] => ({
  from,
  to,
  to_group: !to.includes(':'),
  signal: 'logs',
  sent,
  failed,
  losing: failed && 1,
})

export const fleet = (parts: Partial<FleetFlow>, logs = rates()): FleetFlow => ({
  at: null,
  agents: AGENTS,
  silent: [],
  signals: signals(logs),
  groups: [],
  destinations: [],
  edges: [],
  series: { step_seconds: 60, points: [], markers: [] },
  missing_nodes: [],
  ...parts,
})
