import { SegmentedControl } from '@mantine/core'
import { useDisclosure } from '@mantine/hooks'
import { useQuery } from '@tanstack/react-query'
import { Link } from '@tanstack/react-router'
import { useState } from 'react'
import { flowQuery } from '~/api/flow'
import { SCOPE } from '~/api/scope'
import { summaryQuery } from '~/api/summary'
import type { FleetFlow, Signal } from '~/api/types'
import type { HeldRollout } from '~/domain/data-gate'
import { clock } from '~/domain/figures'
import {
  coverageText,
  flowText,
  hasTraffic,
  isStale,
  SIGNALS,
  signalTone,
  silenceText,
  worstSignal,
} from '~/domain/flow'
import { capitalize, count } from '~/domain/format'
import { is, printFilter } from '~/filter/terms'
import { useIncidents } from '~/fleet/incidents'
import { GateNote, useHeldRollouts } from '~/flow/GateNote'
import { Loaded } from '~/ui/Loaded'
import { Page } from '~/ui/Page'
import tabs from '~/ui/Tabs.module.css'
import { useNow } from '~/ui/Time'
import { Toned } from '~/ui/Toned'
import { FocusField } from './FocusField'
import { Caveats, NoReports, NoTraffic } from './Gaps'
import { History, StoredHistory } from './History'
import { Paths } from './Paths'
import { Silent } from './Silent'
import { Totals } from './Totals'
import { RANGES, useView } from './view'
import { Volume } from './Volume'
import classes from './FlowPage.module.css'

/** Whether there are figures to show, even if they are old. */
const hasFigures = ({ agents, signals }: FleetFlow) =>
  agents.reporting > 0 || SIGNALS.some((signal) => hasTraffic(signals[signal]))

export function FlowPage() {
  const { range, focus, change } = useView()
  const query = useQuery(flowQuery({ since: range.since }))
  const flow = query.data
  const context = { focus, incidents: useIncidents() }
  const rollouts = useHeldRollouts()
  // Nothing is judged before the incidents are known.
  const held = useQuery(summaryQuery).isLoading ? undefined : rollouts
  const isOld = isStale(flow?.at ?? null, useNow())
  const isShown = flow && hasFigures(flow)
  return (
    <Page
      title="Flow"
      lead={
        isShown && held && !isOld
          ? `${flowText(flow, held, context)}${range.since ? ` Rates are means over the ${range.period}.` : ''}`
          : (flow && silenceText(flow, context)) || 'The data that collectors receive, send and lose.'
      }
      actions={
        <div className={classes.controls}>
          {flow?.at && <span className="quiet">as of {clock(flow.at)}</span>}
          <SegmentedControl
            aria-label="Range"
            value={range.label}
            data={RANGES.map(({ label }) => label)}
            onChange={(chosen) => change({ range: RANGES.find(({ label }) => label === chosen)?.since })}
          />
          {isShown && <FocusField flow={flow} />}
        </div>
      }
    >
      <Loaded query={query} rows={12}>
        {(found) => (
          <div className={classes.stack} aria-busy={!held} data-stale={isOld || undefined}>
            <Caveats flow={found} isOld={isOld} />
            {held?.map((rollout) => (
              <GateNote key={`${rollout.region} ${rollout.id}`} rollout={rollout} />
            ))}
            {isShown ? (
              held && <Signals flow={found} held={held} isOld={isOld} />
            ) : (
              <>
                <NoReports flow={found} />
                <StoredHistory series={found.series} />
              </>
            )}
          </div>
        )}
      </Loaded>
    </Page>
  )
}

/** Loads the figures of the group that has the focus, or of the groups that send to the host that has it. */
function useFocused(whole: FleetFlow, signal: Signal) {
  const { focus, range } = useView()
  const senders = whole.edges.filter((edge) => edge.to === focus && edge.signal === signal).map(({ from }) => from)
  const groups = [...new Set(focus && whole.groups.some(({ name }) => name === focus) ? [focus] : senders)]
  const group = groups.length === 1 ? groups[0] : undefined
  // A node keeps the sum of several groups only for an hour.
  const { since, period } = groups.length > 1 ? RANGES[0] : range
  const filter = printFilter([is('group', ...groups)])
  const { data, error } = useQuery({
    ...flowQuery({ filter, since }),
    placeholderData: undefined,
    enabled: groups.length > 0,
  })
  const subject = group ?? (groups.length ? `The ${groups.length} groups that send to ${focus}` : 'All groups')
  return { flow: groups.length ? data : whole, error, group, subject, period }
}

function Signals({ flow, held, isOld }: { flow: FleetFlow; held: HeldRollout[]; isOld: boolean }) {
  const view = useView()
  const context = { focus: view.focus, incidents: useIncidents() }
  // A refresh must not switch the signal under the reader.
  const [worst] = useState(() => worstSignal((signal) => signalTone(flow, held, signal, false, context)))
  const signal = view.signal ?? worst
  const [showsSilent, { toggle }] = useDisclosure(false)
  const focused = useFocused(flow, signal)
  const others = flow.agents.total - flow.agents.reporting
  return (
    <>
      <div>
        <div className={classes.signals}>
          <nav className={tabs.tabs} aria-label="Signals">
            {SIGNALS.map((name) => (
              <Link
                key={name}
                from="/flow"
                to="/flow"
                search={(before) => ({ ...before, signal: name })}
                replace
                aria-current={name === signal ? 'page' : undefined}
              >
                <Toned tone={signalTone(flow, held, name, isOld, context)}>{capitalize(name)}</Toned>
              </Link>
            ))}
          </nav>
          <p className={classes.aside}>
            {coverageText(flow.agents)}
            {others > 0 && (
              <button type="button" className="link" aria-expanded={showsSilent} onClick={toggle}>
                {showsSilent ? 'Hide' : 'Show'} the other {count(others)}
              </button>
            )}
          </p>
        </div>
        {showsSilent && others > 0 && <Silent flow={flow} />}
        {hasTraffic(flow.signals[signal]) ? (
          <>
            {focused.flow ? (
              <Totals flow={focused.flow} signal={signal} subject={view.focus && focused.subject} />
            ) : (
              <p className={classes.totals} aria-busy={!focused.error}>
                {focused.error?.message ?? 'Loading…'}
              </p>
            )}
            <Paths key={signal} flow={flow} signal={signal} isOld={isOld} />
          </>
        ) : (
          <NoTraffic flow={flow} signal={signal} />
        )}
      </div>
      {focused.flow && (
        <History
          series={focused.flow.series}
          signal={signal}
          aside={focused.subject}
          group={focused.group}
          period={focused.period}
        />
      )}
      {/* Volume does not leave its cluster. */}
      {!SCOPE && <Volume signal={signal} />}
    </>
  )
}
