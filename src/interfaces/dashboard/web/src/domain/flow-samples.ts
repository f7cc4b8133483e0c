/** Builds flows and rollouts for unit tests. All their traffic is logs. */
import type { FleetFlow, Rates, Rollout, DataCheck } from '~/api/types'
import type { HeldRollout } from './data-gate'

const AGENTS = { total: 2, reporting: 2, losing: 0, cannot_be_judged: 0, off: 0 }

export const rates = (some: Partial<Rates> = {}): Rates => ({
  ...{ accepted: 0, refused: 0, filtered: 0, sent: 0, failed: 0, unconfirmed: 0, queue_share: null },
  ...some,
})

export const signals = (logs: Partial<Rates>) => ({ traces: rates(), metrics: rates(), logs: rates(logs) })

export const group = (name: string, tier: number, logs: Partial<Rates>): FleetFlow['groups'][number] => ({
  name,
  tier,
  flow: 'on',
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
  unconfirmed: 0,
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

export const version = (number: number) => ({ name: 'edge', version: number, hash: `hash-${number}` })

const side = (now: Partial<Rates>) => ({
  agents: 2,
  active: 2,
  losing: 0,
  examples: [],
  example_name: null,
  memory_bytes: null,
  signals: signals({ accepted: 100, queue_share: 0, ...now }),
  before: null,
})

/** The agents on the new version delivered everything before. Without `old`, no agent runs the old version. */
export const evidence = (
  verdict: DataCheck['verdict'],
  now: Partial<Rates> = {},
  old: Partial<Rates> | null = { sent: 100 },
): DataCheck => ({
  verdict,
  text: '',
  at: '',
  place: null,
  signal: verdict === 'ok' ? null : 'logs',
  new: { ...side(now), before: signals({ accepted: 100, sent: 100 }) },
  old: old ? side(old) : { ...side({ accepted: 0 }), agents: 0, active: 0 },
})

/** A rollout of edge@2 to dev that the data gate has paused. */
export const paused = (data: DataCheck, parts: Partial<Rollout> = {}) =>
  ({
    id: '7',
    group: 'dev',
    from: version(1),
    to: version(2),
    state: 'paused',
    gate: 'data',
    pause_cause: 'gate',
    ...parts,
    data,
  }) as HeldRollout
