import type { ReactNode } from 'react'
import type { FlowSeries, Signal } from '~/api/types'
import { hasTraffic, SIGNALS } from '~/domain/flow'
import { capitalize } from '~/domain/format'
import { RatesChart } from '~/flow/RatesChart'
import { SignalSwitch } from '~/flow/SignalSwitch'
import { Section } from '~/ui/Section'
import { useView } from './view'
import classes from './FlowPage.module.css'

const hasPast = ({ points }: FlowSeries, signal: Signal) => points.some(({ signals }) => hasTraffic(signals[signal]))

interface Props {
  series: FlowSeries
  signal: Signal
  aside: ReactNode
  group?: string
  period?: string
}

function PastRates({ series, signal, aside, group, period }: Props) {
  const { range } = useView()
  return (
    <Section title={capitalize(period ?? range.period)} aside={aside}>
      <div className={classes.chart}>
        <RatesChart series={series} signal={signal} group={group} />
      </div>
    </Section>
  )
}

/** The chart of a signal, if it had traffic in the range. */
export const History = (props: Props) => hasPast(props.series, props.signal) && <PastRates {...props} />

/** The chart while no agent reports, as after a restart of the node. It has its own choice of the signal. */
export function StoredHistory({ series }: { series: FlowSeries }) {
  const { signal: chosen, change } = useView()
  const first = SIGNALS.find((signal) => hasPast(series, signal))
  if (!first) return null
  const signal = chosen ?? first
  const aside = <SignalSwitch value={signal} toneOf={() => 'off'} onChange={(next) => change({ signal: next })} />
  return <PastRates series={series} signal={signal} aside={aside} />
}
