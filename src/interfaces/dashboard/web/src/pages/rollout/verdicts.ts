/** The measures that explain a verdict of the data gate. */
import type { DataSide, Rates, DataCheck, Signal } from '~/api/types'
import { verdictView, type Judgement } from '~/domain/data-gate'
import { ratio } from '~/domain/figures'
import { balanceOf, NOISE } from '~/domain/flow'
import type { Tone } from '~/domain/tones'

const isJudged = ({ verdict }: DataCheck) => ['ok', 'suspect', 'losing', 'backend'].includes(verdict)

export function signalTone(data: DataCheck, signal: Signal): Tone {
  if (data.signal === signal) return verdictView(data).tone
  // The gate names only the first signal that is lost.
  if (data.new.signals[signal].failed > 0) return 'warn'
  return isJudged(data) && data.new.signals[signal].sent > 0 ? 'ok' : 'off'
}

export interface Measure {
  title: string
  /** Computes a fraction from the rates of a signal, and from the rate at which it was received before the change. */
  of: (rates: Rates, receivedBefore: number | undefined) => number | null
  /** Whether a higher value is the better one. */
  isGood?: boolean
}

const ACCEPTED: Measure = {
  title: 'Accepted, % of before',
  of: ({ accepted }, before) => ratio(accepted, before),
  isGood: true,
}
const DELIVERED: Measure = {
  title: 'Delivered, % of received',
  of: ({ accepted, refused, sent }) => {
    const delivered = ratio(sent, accepted + refused)
    // A batch that was received in one period may be sent in the next.
    return delivered && delivered <= 1 + NOISE ? Math.min(1, delivered) : delivered
  },
  isGood: true,
}
const FAILED: Measure = {
  title: 'Failed, refused or stuck',
  of: (rates) => {
    const { accepted, refused, filtered, sent, failed, queue_share } = rates
    const stuck = queue_share ? balanceOf(rates).undelivered : 0
    return ratio(failed + refused + stuck, Math.max(accepted - filtered, sent + failed) + refused || accepted)
  },
}
const QUEUE: Measure = { title: 'Fullest queue', of: ({ queue_share }) => queue_share }

/** A share of the received items hides that few are received, so the first measure then shows their number. */
export function measuresOf(data: DataCheck, signal: Signal): Measure[] {
  const isQuiet = data.new.active > 0 && (figureOf(ACCEPTED, data.new, signal) ?? 1) < 0.5
  return [isQuiet ? ACCEPTED : DELIVERED, FAILED, QUEUE]
}

export const figureOf = ({ of }: Measure, side: DataSide, signal: Signal) =>
  side.active ? of(side.signals[signal], side.before?.[signal].accepted) : null

/** Two figures differ if they are further apart than this. Any difference counts in a signal that the gate blames. */
const MARGIN = 0.2

const NOT_JUDGED: Judgement = { label: 'Not judged', tone: 'off' }

/** Compares one measure of the two versions. It is alarming only where the gate has found a loss. */
export function judge(measure: Measure, data: DataCheck, signal: Signal): Judgement {
  const [ofNew, ofOld] = [figureOf(measure, data.new, signal), figureOf(measure, data.old, signal)]
  if (!isJudged(data) || ofNew === null) return NOT_JUDGED
  const before = data.new.before?.[signal]
  const usual = measure.isGood ? ((before && measure.of(before, before.accepted)) ?? 1) : 0
  const harm = (reference: number) => (measure.isGood ? 1 - (ratio(ofNew, reference) ?? 1) : ofNew - reference)
  const tone = data.signal === signal ? verdictView(data).tone : 'off'
  const harmless: Judgement = ofOld === null ? NOT_JUDGED : { label: 'No worse', tone: 'ok' }
  if (tone !== 'off' && data.verdict === 'backend') return harm(usual) > 0 ? { label: 'Both suffer', tone } : harmless
  if (harm(ofOld ?? usual) <= (tone === 'off' ? MARGIN : 0)) return harmless
  return { label: tone === 'off' ? (measure.isGood ? 'Lower' : 'Higher') : 'Worse', tone }
}
