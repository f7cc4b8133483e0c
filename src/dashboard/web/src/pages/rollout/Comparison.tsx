import { useQuery } from '@tanstack/react-query'
import { useState } from 'react'
import { flowQuery } from '~/api/flow'
import type { FlowPoint, FlowSeries, Rollout, RolloutData, Signal } from '~/api/types'
import { Chart, LineKey, type Line } from '~/charts/Chart'
import { timesOf, valuesOf } from '~/charts/series'
import { bytes, ratio, share, sum } from '~/domain/figures'
import { worstSignal } from '~/domain/flow'
import { agents, versionName } from '~/domain/format'
import { isOpen } from '~/domain/rollout'
import { is, printFilter, type Operator } from '~/filter/terms'
import { SignalSwitch } from '~/flow/SignalSwitch'
import { Section } from '~/ui/Section'
import { Time } from '~/ui/Time'
import { Toned } from '~/ui/Toned'
import { figureOf, judge, MEASURES, signalTone } from './verdicts'
import classes from './Comparison.module.css'

/** The charts begin this long before the first offer. */
const BEFORE_MS = 15 * 60_000
const NO_SERIES: FlowSeries = { step_seconds: 0, points: [], markers: [] }

/** Loads the series of the members that should run the new version (`=`), or of the others (`!=`). */
function useSide({ group, from, to, state }: Rollout, operator: Operator, start: number): FlowSeries {
  // The filter finds the two sides only while they run versions with different names.
  const enabled = isOpen({ state }) && state !== 'rolling_back' && versionName(from) !== versionName(to)
  const filter = printFilter([is('group', group), { key: 'configuration', operator, values: [versionName(to)!] }])
  const series = useQuery({ ...flowQuery({ filter }), enabled }).data?.series
  if (!enabled || !series) return NO_SERIES
  return { ...series, points: series.points.filter(({ at }) => Date.parse(at) >= start - BEFORE_MS) }
}

/** Returns the mean rate of delivery in the periods that ended before a time. */
function sentBefore({ points, step_seconds }: FlowSeries, signal: Signal, time: number) {
  const before = points.filter(({ at }) => Date.parse(at) + step_seconds * 1_000 <= time)
  return (
    ratio(
      sum(before, ({ signals }) => signals[signal].sent),
      before.length,
    ) ?? undefined
  )
}

/** The evidence of the data gate: the agents on the new version beside those on the old one. */
export function Comparison({ rollout, data }: { rollout: Rollout; data: RolloutData }) {
  const [chosen, setSignal] = useState<Signal>()
  const signal = chosen ?? worstSignal((one) => signalTone(data, one))
  const opened = rollout.stages[0]?.opened_at ?? rollout.started_at
  const start = Date.parse(opened)
  const sides = [
    { label: 'new', look: 'main', version: rollout.to, evidence: data.new, series: useSide(rollout, '=', start) },
    {
      label: 'old',
      look: 'reference',
      version: rollout.from,
      evidence: data.old,
      series: useSide(rollout, '!=', start),
    },
  ] as const
  const times = timesOf(...sides.map(({ series }) => series))
  const frame = { times, height: 140, markers: [{ at: opened, label: 'rollout began' }] }
  const lineOf = (
    { label, look, series }: (typeof sides)[number],
    value: (point: FlowPoint) => number | null,
  ): Line => ({
    label,
    look,
    values: valuesOf(series, times, value),
  })
  return (
    <Section
      title="New against old"
      aside={<SignalSwitch value={signal} toneOf={(one) => signalTone(data, one)} onChange={setSignal} />}
    >
      <p className={classes.legend}>
        {sides.map(({ label, look, version, evidence }) => (
          <span key={label}>
            <LineKey look={look} /> <b>{label}</b> {version && `${versionName(version)}, `}
            {agents(evidence.agents)}
          </span>
        ))}
        <span className="quiet">
          The gate took these figures <Time at={data.at} />. “Before” means the same agents before the change.
        </span>
      </p>
      <div className={classes.charts}>
        {MEASURES.map((measure) => {
          const { label, tone } = judge(measure, data, signal)
          const lines = sides.map((side): Line => {
            const before = sentBefore(side.series, signal, start)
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
        {times.length > 1 && (
          <Chart
            title="Memory, mean"
            {...frame}
            lines={sides.map((side) => lineOf(side, ({ memory_bytes }) => memory_bytes))}
            format={bytes}
            base={2}
            least={2 ** 20}
            isMinor
          />
        )}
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
