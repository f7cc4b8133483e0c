import { useState } from 'react'
import type { AgentFlow, FlowPoint, Signal } from '~/api/types'
import { Chart } from '~/charts/Chart'
import { timesOf, valuesOf } from '~/charts/series'
import { bytes, cores, share } from '~/domain/figures'
import { ratesTone, worstSignal } from '~/domain/flow'
import { markersOf, RatesChart } from '~/flow/RatesChart'
import { SignalSwitch } from '~/flow/SignalSwitch'
import { Section } from '~/ui/Section'
import classes from './AgentCharts.module.css'

export function AgentCharts({ flow: { state, signals, exporters, series } }: { flow: AgentFlow }) {
  const toneOf = (signal: Signal) => {
    const isLosing = exporters.some((exporter) => exporter.signal === signal && exporter.losing)
    return signals ? ratesTone(signals[signal], isLosing, state === 'no_telemetry') : 'off'
  }
  const [signal, setSignal] = useState(worstSignal(toneOf))
  const times = timesOf(series)
  const small = (title: string, value: (point: FlowPoint) => number | null) => ({
    title,
    times,
    height: 120,
    markers: markersOf(series, true),
    lines: [{ label: title, look: 'plain' as const, values: valuesOf(series, times, value) }],
  })
  return (
    <div className={classes.charts}>
      <Section title="Last hour" aside={<SignalSwitch value={signal} toneOf={toneOf} onChange={setSignal} />}>
        <div className={classes.grid}>
          <RatesChart series={series} signal={signal} />
          <Chart
            {...small(`Fullest queue for ${signal}`, (point) => point.signals[signal].queue_share)}
            format={share}
            least={1}
          />
          <Chart {...small('Memory', (point) => point.memory_bytes)} format={bytes} base={2} least={2 ** 20} />
          <Chart {...small('CPU, in cores', (point) => point.cpu_cores)} format={cores} />
        </div>
      </Section>
    </div>
  )
}
