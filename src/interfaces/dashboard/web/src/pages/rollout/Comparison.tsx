import { useQuery } from '@tanstack/react-query'
import { useState } from 'react'
import { flowQuery } from '~/api/flow'
import type { DataSide, FlowPoint, FlowSeries, Rollout, DataCheck, Signal } from '~/api/types'
import { Chart, LineKey, type Line } from '~/charts/Chart'
import { timesOf, valuesOf } from '~/charts/series'
import { isPausedByData } from '~/domain/data-gate'
import { bytes, ratio, share, sum } from '~/domain/figures'
import { worstSignal } from '~/domain/flow'
import { agents, revisionName } from '~/domain/format'
import { is, printFilter, type Operator } from '~/filter/terms'
import { SignalSwitch } from '~/flow/SignalSwitch'
import { Section } from '~/ui/Section'
import { Clock } from '~/ui/Time'
import { Toned } from '~/ui/Toned'
import { figureOf, judge, measuresOf, signalTone } from './verdicts'
import classes from './Comparison.module.css'

/** The charts show this time before the first offer, and after the end of the rollout. */
const AROUND_MS = 15 * 60_000
/** The owners of the agents keep their series this long. */
const KEPT_MS = 60 * 60_000
const NO_SERIES: FlowSeries = { step_seconds: 0, points: [], markers: [] }

/** Loads the series of the members that got the new version (`=`), or of the others (`!=`). */
function useSide({ id, group, ended_at }: Rollout, operator: Operator, start: number): FlowSeries {
  const end = ended_at ? Date.parse(ended_at) + AROUND_MS : Infinity
  const filter = printFilter([is('group', group), { key: 'offered_in', operator, values: [id] }])
  const series = useQuery({ ...flowQuery({ filter }), enabled: Date.now() - end < KEPT_MS }).data?.series ?? NO_SERIES
  const points = series.points.filter(({ at }) => Date.parse(at) >= start - AROUND_MS && Date.parse(at) < end)
  return { ...series, points }
}

/** Returns the mean rate of received items in the periods that ended before a time. */
function receivedBefore({ points, step_seconds }: FlowSeries, signal: Signal, time: number) {
  const before = points.filter(({ at }) => Date.parse(at) + step_seconds * 1_000 <= time)
  return (
    ratio(
      sum(before, ({ signals }) => signals[signal].accepted),
      before.length,
    ) ?? undefined
  )
}

/** Replaces the figures of a side by those of the last minute. */
function updated(side: DataSide, { points }: FlowSeries): DataSide {
  const last = points.at(-1)
  return last ? { ...side, signals: last.signals, memory_bytes: last.memory_bytes } : side
}

/** The evidence of the data gate: the agents on the new version beside those on the old one. */
export function Comparison({ rollout, data: taken }: { rollout: Rollout; data: DataCheck }) {
  const [chosen, setSignal] = useState<Signal>()
  const signal = chosen ?? worstSignal((one) => signalTone(taken, one))
  const opened = rollout.stages[0]?.opened_at ?? rollout.started_at
  const start = Date.parse(opened)
  const [ofNew, ofOld] = [useSide(rollout, '=', start), useSide(rollout, '!=', start)]
  // The gate keeps the figures with which it has paused the rollout, but the loss goes on. A minute that began before
  // the pause also holds figures of the old version.
  const isLive = isPausedByData(rollout) && ofNew.points.some(({ at }) => Date.parse(at) >= Date.parse(taken.at))
  const data = isLive ? { ...taken, new: updated(taken.new, ofNew), old: updated(taken.old, ofOld) } : taken
  const sides = [
    { label: 'new', look: 'main', version: rollout.to, evidence: data.new, series: ofNew },
    { label: 'old', look: 'reference', version: rollout.from, evidence: data.old, series: ofOld },
  ] as const
  // An agent leaves the new side with its next rollout. The old side alone compares nothing.
  const times = ofNew.points.length ? timesOf(ofNew, ofOld) : []
  const [, back] = ofNew.markers.filter((marker) => marker.rollout === rollout.id)
  const markers = [{ at: opened, label: 'rollout began' }, ...(back ? [{ at: back.at, label: 'rolled back' }] : [])]
  const frame = { times, group: rollout.group, height: 140, markers }
  const lineOf = (
    { label, look, series }: (typeof sides)[number],
    value: (point: FlowPoint) => number | null,
  ): Line => ({
    label,
    look,
    values: valuesOf(series, times, value),
  })
  const memory = sides.map((side) => ({
    ...lineOf(side, ({ memory_bytes }) => memory_bytes),
    figure: side.evidence.memory_bytes,
  }))
  return (
    <Section
      title="New against old"
      aside={<SignalSwitch value={signal} toneOf={(one) => signalTone(data, one)} onChange={setSignal} />}
    >
      <p className={classes.legend}>
        {sides.map(({ label, look, version, evidence }) => (
          <span key={label}>
            <LineKey look={look} /> <b>{label}</b> {version && `${revisionName(version)}, `}
            {agents(evidence.agents)}
          </span>
        ))}
        <span className="quiet">
          {isLive ? 'These are the current figures. The gate decided' : 'The gate took these figures'} at{' '}
          <Clock at={data.at} />.
        </span>
      </p>
      <div className={classes.charts}>
        {measuresOf(taken, signal).map((measure) => {
          const { label, tone } = judge(measure, data, signal)
          const lines = sides.map((side): Line => {
            const before = receivedBefore(side.series, signal, start)
            const line = lineOf(side, ({ signals }) => measure.of(signals[signal], before))
            return {
              ...line,
              figure: figureOf(measure, side.evidence, signal),
              isAlarming: tone === 'bad' && side.label === 'new',
            }
          })
          return (
            <Chart
              key={measure.title}
              title={measure.title}
              aside={<Toned tone={tone}>{label}</Toned>}
              {...frame}
              lines={lines}
              format={share}
              least={1}
              isMinor={tone === 'ok'}
              fallback={<Bars lines={lines} />}
            />
          )
        })}
        <Chart
          title="Memory per agent"
          {...frame}
          lines={memory}
          format={bytes}
          base={2}
          least={2 ** 20}
          isMinor
          fallback={<Bars lines={memory} />}
        />
      </div>
    </Section>
  )
}

/** Draws the figures of the verdict where their course is not known. */
function Bars({ lines }: { lines: Line[] }) {
  const most = Math.max(1, ...lines.map(({ figure }) => figure ?? 0))
  return (
    <div className={classes.bars} aria-hidden>
      {lines.map(({ label, figure }) => (
        <div key={label}>
          {label}{' '}
          <span>
            <i data-side={label} style={{ width: `${((figure ?? 0) / most) * 100}%` }} />
          </span>
        </div>
      ))}
    </div>
  )
}
