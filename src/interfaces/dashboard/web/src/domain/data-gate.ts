/** The verdicts of the data gate, and the rollouts that it holds. */
import type { Agent, DataSide, ExpectedDrop, Rollout, DataCheck, Signal } from '~/api/types'
import { ratio } from './figures'
import { versionName } from './format'
import { isOpen } from './rollout'
import type { Tone } from './tones'

export interface Judgement {
  label: string
  tone: Tone
}

const VERDICTS: Record<DataCheck['verdict'], Judgement> = {
  pending: { label: 'Data is awaited', tone: 'busy' },
  suspect: { label: 'Data may be lost', tone: 'warn' },
  ok: { label: 'Data arrives', tone: 'ok' },
  losing: { label: 'Data is lost', tone: 'bad' },
  backend: { label: 'An outage seems to lose data', tone: 'warn' },
  cannot_be_judged: { label: 'Data cannot be judged', tone: 'off' },
  too_little_traffic: { label: 'Too little data to judge', tone: 'off' },
  not_reporting: { label: 'Data is not reported', tone: 'off' },
}

/** A newer node may report an unknown verdict. */
export const verdictView = ({ verdict }: DataCheck): Judgement =>
  VERDICTS[verdict] ?? { label: `Data: ${verdict}`, tone: 'off' }

export const isPausedByData = ({ state, gate }: Rollout) => state === 'paused' && gate === 'data'

/** Whether a rollout has paused before it restarts agents with a stuck queue. Its reason then says what a resume costs. */
export const asksToRestart = ({ pause_cause }: Rollout) => pause_cause === 'stuck_queues'

export type HeldRollout = Rollout & { data: DataCheck }

/** Whether the data gate keeps a rollout from going on, and still objects. */
export function isHeld(rollout: Rollout): rollout is HeldRollout {
  const verdict = rollout.data?.verdict
  if (verdict === 'backend') return isOpen(rollout) && rollout.state !== 'rolling_back'
  return isPausedByData(rollout) && (verdict === 'losing' || verdict === 'suspect')
}

/** Returns a held rollout whose new version loses a signal, or may. The rates alone do not show a wrong filter. */
export const blamedFor = (held: HeldRollout[], signal: Signal) =>
  held.find(({ data }) => data.signal === signal && data.verdict !== 'backend')

/** Whether an open rollout has reached an agent. New variables change neither the name nor the number of a version. */
export const hasReached = (rollout: Rollout, { group, config }: Pick<Agent, 'group' | 'config'>) =>
  group === rollout.group && versionName(config.desired) === versionName(rollout.to) && config.reason !== 'waiting'

const deliveredShare = (rates: DataSide['signals'] | null, signal: Signal) =>
  rates && ratio(rates[signal].sent, rates[signal].accepted)

/** Returns the declaration that would cover a loss, if a declaration can excuse it. */
export function dropToDeclare({ data, expected_drop }: Rollout): ExpectedDrop | undefined {
  if (data?.verdict !== 'losing' || !data.signal || !data.may_be_intended) return undefined
  const { signal } = data
  const usual = deliveredShare(data.new.before, signal) || deliveredShare(data.old.signals, signal) || 1
  const kept = (deliveredShare(data.new.signals, signal) ?? 0) / usual
  // A source that dries up delivers all of the few items that it still gets.
  const accepted = ratio(data.new.signals[signal].accepted, data.new.before?.[signal].accepted) ?? 1
  const percent = Math.round(100 * (1 - (accepted < 0.5 ? kept * accepted : kept)))
  return percent > 0 ? { ...expected_drop, [signal]: percent } : undefined
}
