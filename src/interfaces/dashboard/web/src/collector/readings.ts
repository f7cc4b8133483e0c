/** The rates of the components of a pipeline. */
import type { AgentFlow, ExporterFlow } from '~/api/types'
import { rate, share } from '~/domain/figures'
import type { Tone } from '~/domain/tones'
import type { Box, Room } from './layout'
import type { Pipeline } from './parse'

export interface Reading {
  /** The rate on the wire after the component. Only a receiver and a processor that filters have one. */
  passed?: string
  /** The lines below the component. */
  notes: { tone?: Tone | 'filtered'; text: string }[]
  exporter?: ExporterFlow & { tone: Tone; text: string }
  /** All of it in words. */
  text: string
}

export const NOTE_HEIGHT = 18
const LETTER = 6.3
const CARD = { width: 204, height: 84 }

const signalOf = (pipeline: string) => pipeline.split('/')[0]

function exporterReading(exporter: ExporterFlow, isOld: boolean): Reading['exporter'] {
  const { sent, failed, unconfirmed, losing } = exporter
  const tone = losing || failed > 0 ? 'bad' : sent > 0 && !isOld ? 'ok' : 'off'
  const problem = failed > 0 ? `${rate(failed)} failed, ` : losing ? 'Stuck, ' : ''
  return {
    ...exporter,
    tone,
    text: problem + (unconfirmed ? `${rate(unconfirmed)} not judged` : `${rate(sent)} sent`),
  }
}

export function readingOf(
  { pipeline, kind, id }: Pick<Box, 'pipeline' | 'kind' | 'id'>,
  pipelines: Pipeline[],
  flow?: AgentFlow,
): Reading {
  if (!flow || kind === 'connector') return { notes: [], text: '' }
  const find = <T extends { id: string; signal: string }>(wanted: typeof kind, all: T[]) =>
    kind === wanted ? all.find((one) => one.id === id && one.signal === signalOf(pipeline)) : undefined
  const [receiver, processor] = [find('receiver', flow.receivers), find('processor', flow.processors)]
  const found = find('exporter', flow.exporters)
  const exporter = found && exporterReading(found, flow.state === 'not_reporting')
  const passed = receiver ? rate(receiver.accepted) : processor?.filtered ? rate(processor.outgoing) : undefined
  const notes: Reading['notes'] = []
  if (receiver?.refused) notes.push({ tone: 'warn', text: `${rate(receiver.refused)} refused` })
  if (processor?.filtered) notes.push({ tone: 'filtered', text: `${rate(processor.filtered)} filtered` })
  // A collector counts by component and signal, and not by pipeline.
  const users = pipelines.filter(
    (one) => signalOf(one.name) === signalOf(pipeline) && one[`${kind}s`].includes(id),
  ).length
  if ((passed || exporter) && users > 1) notes.push({ text: users === 2 ? 'both pipelines' : `all ${users} pipelines` })
  const queue = exporter?.queue_share != null && `queue ${share(exporter.queue_share)}`
  const words = [passed && `passes ${passed}`, exporter?.text, queue, ...notes.map(({ text }) => text)]
  return { passed, notes, exporter, text: words.filter(Boolean).join(', ') }
}

export const roomFor = ({ passed, notes, exporter }: Reading): Room => ({
  ...(exporter && CARD),
  wire: passed ? Math.ceil(Math.max(8, passed.length) * LETTER) + 16 : undefined,
  below: notes.length * NOTE_HEIGHT,
})
