import type { FlowSeries, Rates, Signal } from '~/api/types'
import { Chart } from '~/charts/Chart'
import { timesOf, valuesOf } from '~/charts/series'
import { rate } from '~/domain/figures'
import { ITEMS } from '~/domain/flow'
import { capitalize } from '~/domain/format'
import { markersOf } from './markers'

/** The accepted, sent and failed items of one signal over time. */
export function RatesChart({ series, signal, group }: { series: FlowSeries; signal: Signal; group?: string }) {
  const times = timesOf(series)
  const of = (key: keyof Rates) => valuesOf(series, times, ({ signals }) => signals[signal][key])
  return (
    <Chart
      title={`${capitalize(ITEMS[signal])} per second`}
      height={180}
      group={group}
      times={times}
      format={rate}
      markers={markersOf(series)}
      lines={[
        { label: 'accepted', look: 'reference', values: of('accepted') },
        { label: 'sent', look: 'main', values: of('sent') },
        { label: 'failed', look: 'lost', values: of('failed') },
      ]}
    />
  )
}
