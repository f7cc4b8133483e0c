/** The flow of data in words and tones. */
import {
  IconAlertCircleFilled,
  IconCircleCheckFilled,
  IconCircleDashed,
  IconHelpCircle,
  IconZzz,
} from '@tabler/icons-react'
import type { FleetFlow, FlowAgents, FlowState, Incident, Rates, Signal } from '~/api/types'
import type { StateView } from './agent-state'
import { blamedFor, verdictView, type HeldRollout } from './data-gate'
import { ratio, share, sum } from './figures'
import { agents, capitalize, count, listed, plural, revisionName } from './format'
import { concernsGroup, severityTone, silences } from './incidents'
import type { Tone } from './tones'

export const SIGNALS: Signal[] = ['traces', 'metrics', 'logs']

export const ITEMS: Record<Signal, string> = { traces: 'spans', metrics: 'metric points', logs: 'log records' }

/** The side effects of switching flow on. */
export const FLOW_COST = 'Turning this on restarts each collector once. It follows the plan of the group.'

export const VOLUME_COST =
  'Turning this on restarts each collector once. It needs flow, and follows the group’s plan. Bytes need samples too.'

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
  cannot_be_judged: {
    label: 'Cannot be judged',
    tone: 'off',
    icon: IconHelpCircle,
    about: 'An exporter counts items as sent without knowing whether they arrive.',
  },
  idle: { label: 'Idle', tone: 'off', icon: IconZzz, about: 'Reports its metrics, but receives no data.' },
  not_reporting: {
    label: 'Not reporting',
    tone: 'warn',
    icon: IconHelpCircle,
    about: 'Its metrics should arrive, but do not.',
  },
  off: { label: 'Off', tone: 'off', icon: IconCircleDashed, about: 'Is not asked for its metrics.' },
} satisfies Record<FlowState, StateView>

export const isStale = (at: string | null, now: number) => at !== null && now - Date.parse(at) > STALE_MS

export const hasTraffic = ({ accepted, refused, sent, failed, unconfirmed }: Rates) =>
  accepted + refused + sent + failed + unconfirmed > 0

/** Old figures are never fine. `isLosing` covers exporters that still retry, and so count no failure yet. */
export function ratesTone(rates: Rates, isLosing: boolean, isOld: boolean): Tone {
  if (isLosing || rates.failed > 0) return 'bad'
  if (rates.refused > 0 || (rates.queue_share ?? 0) >= QUEUE_WARNING) return 'warn'
  return rates.sent > 0 && !rates.unconfirmed && !isOld ? 'ok' : 'off'
}

/** The edges on which a signal is lost, with the largest loss first. */
const lossesOf = ({ edges }: FleetFlow, signal: Signal) =>
  edges.filter((edge) => edge.signal === signal && edge.failed + edge.losing > 0).sort((a, b) => b.failed - a.failed)

const losesAnywhere = (flow: FleetFlow, signal: Signal) =>
  flow.signals[signal].failed > 0 || lossesOf(flow, signal).length > 0

/** Adds the finding of the data gate to the tone that the rates of a signal have. */
export function gatedTone(tone: Tone, held: HeldRollout[], signal: Signal): Tone {
  const blamed = blamedFor(held, signal)
  return blamed && tone !== 'bad' ? verdictView(blamed.data).tone : tone
}

/** The group or host that has the focus, and the open incidents, worst first. */
export interface FlowContext {
  focus?: string
  incidents?: Incident[]
}

/** A host has no groups. Every silence may concern it, because a silent group has no edge that would tell. */
const focusedGroups = ({ groups }: FleetFlow, { focus }: FlowContext) => groups.filter(({ name }) => name === focus)

/** Returns the incidents that say that one of some signals has stopped in the focus, or cannot be seen there. */
function silencesOf(flow: FleetFlow, signals: Signal[], context: FlowContext) {
  const [group] = focusedGroups(flow, context)
  return (context.incidents ?? [])
    .filter((incident) => signals.some((signal) => silences(incident, signal)))
    .filter((incident) => !group || !incident.groups.length || concernsGroup(incident, group.name))
}

/** Whether the group that has the focus sends a signal, or else the fleet. */
function isSent(flow: FleetFlow, signal: Signal, context: FlowContext) {
  const groups = focusedGroups(flow, context)
  return (groups.length ? groups : [flow]).some(({ signals }) => signals[signal].sent > 0)
}

/** A loss counts whatever has the focus, because it may happen further along the path. */
export function signalTone(
  flow: FleetFlow,
  held: HeldRollout[],
  signal: Signal,
  isOld = false,
  context: FlowContext = {},
) {
  const tone = gatedTone(ratesTone(flow.signals[signal], losesAnywhere(flow, signal), isOld), held, signal)
  const [silence] = silencesOf(flow, [signal], context)
  if (silence && tone !== 'bad') return severityTone(silence)
  return tone === 'ok' && !isSent(flow, signal, context) ? 'off' : tone
}

const WORST_FIRST: Tone[] = ['bad', 'warn', 'ok', 'off']

/** Returns the first of the signals that have the worst tone. */
export const worstSignal = (toneOf: (signal: Signal) => Tone) =>
  SIGNALS.toSorted((a, b) => WORST_FIRST.indexOf(toneOf(a)) - WORST_FIRST.indexOf(toneOf(b)))[0]!

/** Returns a clause such as "7.5 % of all log records are lost", if the rates or the data gate show a loss. */
function lossClause(flow: FleetFlow, held: HeldRollout[], signal: Signal) {
  const [rates, items] = [flow.signals[signal], ITEMS[signal]]
  if (!losesAnywhere(flow, signal)) {
    const blamed = blamedFor(held, signal)
    const verb = blamed?.data.verdict === 'losing' ? 'loses' : 'may lose'
    return blamed && `the rollout of ${blamed.group} ${revisionName(blamed.to)} ${verb} ${items}`
  }
  if (!rates.sent && !rates.unconfirmed) return `no ${items} arrive`
  const lost = ratio(rates.failed, Math.max(rates.accepted, rates.sent + rates.failed))
  if (!lost) return `some ${items} do not arrive`
  return `${balanceOf(rates).undelivered ? 'at least ' : ''}${share(lost)} of all ${items} are lost`
}

function problemOf(flow: FleetFlow, held: HeldRollout[], signal: Signal) {
  const { sent, refused, filtered, unconfirmed } = flow.signals[signal]
  const [clause, [edge, ...others]] = [lossClause(flow, held, signal), lossesOf(flow, signal)]
  const place =
    edge && `${sent ? ',' : '; they stop'} ${others.length ? 'mostly ' : ''}between ${edge.from} and ${edge.to}`
  if (clause) return `${capitalize(clause)}${place ?? ''}.`
  if (refused > 0) return `Some ${ITEMS[signal]} are refused.`
  if (unconfirmed > 0) return `Whether ${sent ? 'some ' : ''}${ITEMS[signal]} arrive cannot be judged.`
  return !sent && filtered > 0 && !balanceOf(flow.signals[signal]).undelivered
    ? `All ${ITEMS[signal]} are filtered.`
    : undefined
}

/** States the worst silence in the node's words, and counts the others. It is empty if there is none. */
export function silenceText(flow: FleetFlow, context: FlowContext) {
  const [worst, ...others] = silencesOf(flow, SIGNALS, context)
  const more = others.length
    ? `, and ${plural(others.length, 'similar incident is', 'similar incidents are')} open`
    : ''
  return worst ? `${worst.title}${more}.` : ''
}

/** Says whether the data arrives, and where it is silent or lost. */
export function flowText(flow: FleetFlow, held: HeldRollout[], context: FlowContext = {}): string {
  const problems = SIGNALS.flatMap((signal) => problemOf(flow, held, signal) ?? [])
  const arriving = SIGNALS.filter(
    (signal) =>
      isSent(flow, signal, context) && !problemOf(flow, held, signal) && !silencesOf(flow, [signal], context).length,
  )
  const rest = arriving.length ? [`${capitalize(listed(arriving))} arrive.`] : []
  const nothing = focusedGroups(flow, context).length ? `${context.focus} delivers no data.` : 'No data is delivered.'
  return [silenceText(flow, context), ...problems, ...rest].join(' ').trim() || nothing
}

export const coverageText = ({ reporting, total }: FlowAgents) =>
  reporting === total && total > 1
    ? `All ${agents(total)} report`
    : `${count(reporting)} of ${agents(total)} ${total === 1 ? 'reports' : 'report'}`

/** The terms that make received and delivered add up: items that wait or vanish, and items that leave in excess. */
export function balanceOf({ accepted, sent, filtered, failed, unconfirmed }: Rates) {
  const rest = accepted - sent - filtered - failed - unconfirmed
  const isReal = Math.abs(rest) > accepted * NOISE
  return { undelivered: isReal ? Math.max(0, rest) : 0, surplus: isReal ? Math.max(0, -rest) : 0 }
}

/**
 * Returns the items per second that wait for the target of an edge. No metric counts them, so they are the items that
 * the group has not passed on, up to the part of the agents that lose data there.
 */
export function stuckOn({ groups, edges }: FleetFlow, { from, region, signal, losing }: FleetFlow['edges'][number]) {
  const group = groups.find((one) => one.name === from && one.region === region)
  if (!group || !losing) return 0
  const rates = group.signals[signal]
  const siblings = edges.filter((edge) => edge.from === from && edge.region === region && edge.signal === signal)
  const passing = Math.max(0, rates.accepted - rates.filtered)
  return Math.min(
    (balanceOf(rates).undelivered * losing) / sum(siblings, (edge) => edge.losing),
    (passing * losing) / Math.max(losing, group.agents.reporting),
  )
}
