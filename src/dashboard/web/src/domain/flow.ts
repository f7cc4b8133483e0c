/** The flow of data in words and tones. */
import {
  IconAlertCircleFilled,
  IconCircleCheckFilled,
  IconCircleDashed,
  IconHelpCircle,
  IconZzz,
} from '@tabler/icons-react'
import type { FleetFlow, FlowAgents, FlowState, Rates, Signal } from '~/api/types'
import type { StateView } from './agent-state'
import { ratio, share } from './figures'
import { agents, capitalize, count, listed } from './format'
import type { Tone } from './tones'

export const SIGNALS: Signal[] = ['traces', 'metrics', 'logs']

export const ITEMS: Record<Signal, string> = { traces: 'spans', metrics: 'metric points', logs: 'log records' }

/** The side effects of switching telemetry on. */
export const TELEMETRY_COST =
  'Turning this on restarts each collector once and closes its port 8888. It follows the plan of the group.'

/** A queue is worth a warning from this fill level. */
export const QUEUE_WARNING = 0.8

/** Three reports are missing after this time. */
const STALE_MS = 200_000

/** Reports are not simultaneous, so sums that differ by less than this share count as equal. */
export const NOISE = 0.03

export const FLOW_STATES = {
  flowing: { label: 'Flowing', tone: 'ok', icon: IconCircleCheckFilled, about: 'Receives data and loses none.' },
  losing: {
    label: 'Loses data',
    tone: 'bad',
    icon: IconAlertCircleFilled,
    about: 'Refuses data, or does not deliver it.',
  },
  idle: { label: 'Idle', tone: 'off', icon: IconZzz, about: 'Reports its metrics, but receives no data.' },
  no_telemetry: {
    label: 'No report',
    tone: 'warn',
    icon: IconHelpCircle,
    about: 'Its metrics should arrive, but do not.',
  },
  off: { label: 'Not asked', tone: 'off', icon: IconCircleDashed, about: 'Is not asked for its metrics.' },
} satisfies Record<FlowState, StateView>

export const isStale = (at: string | null, now: number) => at !== null && now - Date.parse(at) > STALE_MS

export const hasTraffic = ({ accepted, refused, sent, failed }: Rates) => accepted + refused + sent + failed > 0

/** Old figures are never fine. `isLosing` covers exporters that still retry, and so count no failure yet. */
export function ratesTone(rates: Rates, isLosing: boolean, isOld: boolean): Tone {
  if (isLosing || rates.failed > 0) return 'bad'
  if (rates.refused > 0 || (rates.queue_share ?? 0) >= QUEUE_WARNING) return 'warn'
  return hasTraffic(rates) && !isOld ? 'ok' : 'off'
}

/** The edges on which a signal is lost, with the largest loss first. */
const lossesOf = ({ edges }: FleetFlow, signal: Signal) =>
  edges.filter((edge) => edge.signal === signal && edge.failed + edge.losing > 0).sort((a, b) => b.failed - a.failed)

export const signalTone = (flow: FleetFlow, signal: Signal, isOld = false) =>
  ratesTone(flow.signals[signal], lossesOf(flow, signal).length > 0, isOld)

const WORST_FIRST: Tone[] = ['bad', 'warn', 'ok', 'off']

/** Returns the first of the signals that have the worst tone. */
export const worstSignal = (toneOf: (signal: Signal) => Tone) =>
  SIGNALS.toSorted((a, b) => WORST_FIRST.indexOf(toneOf(a)) - WORST_FIRST.indexOf(toneOf(b)))[0]!

/** Returns a clause such as "7.5 % of all log records are lost", if the signal is lost anywhere. */
export function lossClause(flow: FleetFlow, signal: Signal) {
  if (signalTone(flow, signal) !== 'bad') return undefined
  const { accepted, sent, failed } = flow.signals[signal]
  const lost = ratio(failed, Math.max(accepted, sent + failed))
  return lost ? `${share(lost)} of all ${ITEMS[signal]} are lost` : `some ${ITEMS[signal]} do not arrive`
}

/** Says whether the data arrives, and where it is lost. */
export function flowText(flow: FleetFlow): string {
  const problems = SIGNALS.flatMap((signal) => {
    const [clause, [edge, ...others]] = [lossClause(flow, signal), lossesOf(flow, signal)]
    const place = edge ? `, ${others.length ? 'mostly ' : ''}between ${edge.from} and ${edge.to}` : ''
    if (clause) return `${capitalize(clause)}${place}.`
    return flow.signals[signal].refused > 0 ? `Some ${ITEMS[signal]} are refused.` : []
  })
  const arriving = SIGNALS.filter((signal) => {
    const { sent, refused } = flow.signals[signal]
    return sent > 0 && !refused && !lossClause(flow, signal)
  })
  const rest = arriving.length ? [`${capitalize(listed(arriving))} arrive.`] : []
  return [...problems, ...rest].join(' ') || 'No data is delivered.'
}

export const coverageText = ({ reporting, total }: FlowAgents) =>
  reporting === total && total > 1
    ? `All ${agents(total)} report`
    : `${count(reporting)} of ${agents(total)} ${total === 1 ? 'reports' : 'report'}`

/** The terms that make received and delivered add up: items that wait or vanish, and items that are sent twice. */
export function balanceOf({ accepted, sent, filtered, failed }: Rates) {
  const rest = accepted - sent - filtered - failed
  const isReal = Math.abs(rest) > accepted * NOISE
  return { undelivered: isReal ? Math.max(0, rest) : 0, copied: isReal ? Math.max(0, -rest) : 0 }
}
