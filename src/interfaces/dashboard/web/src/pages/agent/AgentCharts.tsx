import { useInfiniteQuery, useQuery } from '@tanstack/react-query'
import { useState } from 'react'
import { agentHistoryQuery } from '~/api/agents'
import { rolloutsQuery } from '~/api/rollouts'
import { SCOPE } from '~/api/scope'
import type { Agent, AgentFlow, FlowPoint, FlowSeries, Signal } from '~/api/types'
import { Chart } from '~/charts/Chart'
import { timesOf, valuesOf } from '~/charts/series'
import { hasReached, type HeldRollout } from '~/domain/data-gate'
import { bytes, cores, share } from '~/domain/figures'
import { gatedTone, ratesTone, worstSignal } from '~/domain/flow'
import { markersOf } from '~/flow/markers'
import { RatesChart } from '~/flow/RatesChart'
import { SignalSwitch } from '~/flow/SignalSwitch'
import { useCanOpenGroup } from '~/session/team'
import { Section } from '~/ui/Section'
import { withApplied } from './version-changes'
import classes from './AgentCharts.module.css'

/** Adds the agent's earlier changes of version to its series. The history of another cluster cannot be read. */
function useMarked({ instance_uid, group }: Agent, series: FlowSeries): FlowSeries {
  const enabled = !SCOPE && group !== null
  const events = useQuery({ ...agentHistoryQuery(instance_uid, 'config_status'), enabled }).data?.items ?? []
  const rollouts = useInfiniteQuery({ ...rolloutsQuery({ group: group ?? '' }), enabled }).data ?? []
  return { ...series, markers: withApplied(series.markers, events, rollouts) }
}

export function AgentCharts({ agent, flow, held }: { agent: Agent; flow: AgentFlow; held: HeldRollout[] }) {
  const { state, signals, exporters } = flow
  const series = useMarked(agent, flow.series)
  const own = held.filter((rollout) => hasReached(rollout, agent))
  const toneOf = (signal: Signal) => {
    const isLosing = exporters.some((exporter) => exporter.signal === signal && exporter.losing)
    return gatedTone(signals ? ratesTone(signals[signal], isLosing, state === 'not_reporting') : 'off', own, signal)
  }
  const [signal, setSignal] = useState(worstSignal(toneOf))
  const times = timesOf(series)
  const canOpenGroup = useCanOpenGroup()
  const group = canOpenGroup(agent.group) ? agent.group : undefined
  const small = (title: string, value: (point: FlowPoint) => number | null) => ({
    title,
    times,
    group,
    height: 120,
    markers: markersOf(series, true),
    lines: [{ label: title, look: 'plain' as const, values: valuesOf(series, times, value) }],
  })
  return (
    <div className={classes.charts}>
      <Section title="Last hour" aside={<SignalSwitch value={signal} toneOf={toneOf} onChange={setSignal} />}>
        <div className={classes.grid}>
          <RatesChart series={series} signal={signal} group={group} />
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
