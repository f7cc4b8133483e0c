/** The states of the page without full data. Silence is shown neither as zero nor as fine. */
import { Button } from '@mantine/core'
import { SCOPE } from '~/api/scope'
import type { FleetFlow, Signal } from '~/api/types'
import { ObserveButton } from '~/changes/ObserveButton'
import { hasTraffic, ITEMS, FLOW_COST } from '~/domain/flow'
import { exactTime, listed } from '~/domain/format'
import { useTeam } from '~/session/team'
import { Empty } from '~/ui/Empty'
import { LinkButton } from '~/ui/LinkButton'
import { Note } from '~/ui/Note'
import { Time } from '~/ui/Time'
import { Silent } from './Silent'
import { RANGES, useView } from './view'

/** Says why the figures are old or incomplete. */
export function Caveats({ flow: { at, missing_nodes }, isOld }: { flow: FleetFlow; isOld: boolean }) {
  const cluster = !useTeam() && !SCOPE && (
    <LinkButton to="/admin/$subject" params={{ subject: 'cluster' }}>
      Show cluster
    </LinkButton>
  )
  return (
    <>
      {isOld && at && (
        <Note
          tone="warn"
          title={
            <>
              These numbers are <Time at={at} suffix=" old" />
            </>
          }
          actions={cluster}
        >
          No report has arrived since {exactTime(at)}. The agents may still deliver.
        </Note>
      )}
      {missing_nodes.length > 0 && (
        <Note tone="warn" title="These numbers are incomplete" actions={cluster}>
          The agents that are connected to {listed(missing_nodes)} are missing.
        </Note>
      )}
    </>
  )
}

export function NoReports({ flow }: { flow: FleetFlow }) {
  if (flow.agents.off === flow.agents.total) {
    return (
      <Empty title="Ampora does not see your data yet" action={<ObserveButton subject="flow" />}>
        Collectors can report how much they receive, send and lose. {FLOW_COST}
      </Empty>
    )
  }
  const isStarting = flow.silent[0]?.cause === 'starting'
  const due = `The ${flow.series.points.length ? 'next' : 'first'} report is due in about a minute`
  return (
    <div>
      <Empty title={isStarting ? due : 'No agent reports its metrics'}>
        The agents may deliver their data, but Ampora cannot tell.
      </Empty>
      <Silent flow={flow} />
    </div>
  )
}

export function NoTraffic({ flow, signal }: { flow: FleetFlow; signal: Signal }) {
  const { range, change } = useView()
  const last = flow.series.points.findLast(({ signals }) => hasTraffic(signals[signal]))
  const wider = RANGES.slice(RANGES.indexOf(range) + 1).find(({ period }) => last || period !== range.period)
  return (
    <Empty
      title={`No reporting agent receives ${ITEMS[signal]}`}
      action={wider && <Button onClick={() => change({ range: wider.since })}>Show {wider.label}</Button>}
    >
      {last ? (
        <>
          The last ones arrived <Time at={last.at} />.
        </>
      ) : (
        `None was reported in the ${range.period}.`
      )}
    </Empty>
  )
}
