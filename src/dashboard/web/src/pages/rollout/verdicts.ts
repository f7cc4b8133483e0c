/** The verdicts of the data gate, and the measures that explain them. */
import type { DataSide, Rates, RolloutData, Signal } from '~/api/types'
import { ratio } from '~/domain/figures'
import type { Tone } from '~/domain/tones'

export interface Judgement {
  label: string
  tone: Tone
}

const VERDICTS: Record<RolloutData['verdict'], Judgement> = {
  pending: { label: 'Data is awaited', tone: 'busy' },
  suspect: { label: 'Data may be lost', tone: 'warn' },
  ok: { label: 'Data arrives', tone: 'ok' },
  losing: { label: 'Data is lost', tone: 'bad' },
  backend: { label: 'Both versions lose data', tone: 'warn' },
  too_little_traffic: { label: 'Too little data to judge', tone: 'off' },
  no_telemetry: { label: 'Data is not reported', tone: 'off' },
}

/** A newer node may report an unknown verdict. */
export const verdictView = ({ verdict }: RolloutData): Judgement =>
  VERDICTS[verdict] ?? { label: `Data: ${verdict}`, tone: 'off' }

const isJudged = ({ verdict }: RolloutData) => ['ok', 'suspect', 'losing', 'backend'].includes(verdict)

export function signalTone(data: RolloutData, signal: Signal): Tone {
  if (data.signal === signal) return verdictView(data).tone
  // The gate names only the first signal that is lost.
  if (data.new.signals[signal].failed > 0) return 'warn'
  return isJudged(data) && data.new.signals[signal].sent > 0 ? 'ok' : 'off'
}

export interface Measure {
  title: string
  /** Computes a fraction from the rates of a signal, and from its rate of delivery before the change. */
  of: (rates: Rates, sentBefore: number | undefined) => number | null
  /** The value at which all is well, and whether harm raises the value (1) or lowers it (-1). */
  well: number
  harm: 1 | -1
}

export const MEASURES: Measure[] = [
  { title: 'Delivered, % of before', of: ({ sent }, before) => ratio(sent, before), well: 1, harm: -1 },
  { title: 'Failed share', of: ({ sent, failed }) => ratio(failed, sent + failed), well: 0, harm: 1 },
  { title: 'Fullest queue', of: ({ queue_share }) => queue_share, well: 0, harm: 1 },
]

export const figureOf = ({ of }: Measure, side: DataSide, signal: Signal) =>
  side.agents ? of(side.signals[signal], side.before?.[signal].sent) : null

/** Two fractions differ if they are further apart than this. */
const MARGIN = 0.2

/** Compares one measure of the two versions. It is alarming only where the gate has found a loss. */
export function judge(measure: Measure, data: RolloutData, signal: Signal): Judgement {
  const harmOf = (side: DataSide) => {
    const figure = figureOf(measure, side, signal)
    return figure === null ? null : (figure - measure.well) * measure.harm
  }
  const [ofNew, ofOld] = [harmOf(data.new), harmOf(data.old)]
  if (!isJudged(data) || ofNew === null) return { label: 'Not judged', tone: 'off' }
  const tone = data.signal === signal ? verdictView(data).tone : 'off'
  if (ofNew > Math.max(0, ofOld ?? 0) + MARGIN)
    return { label: tone === 'off' ? (measure.harm > 0 ? 'Higher' : 'Lower') : 'Worse', tone }
  if (data.verdict === 'backend' && ofNew > MARGIN) return { label: 'Both suffer', tone: 'warn' }
  return { label: 'No worse', tone: 'ok' }
}
