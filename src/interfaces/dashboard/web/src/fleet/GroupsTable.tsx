import { useQuery } from '@tanstack/react-query'
import { Link } from '@tanstack/react-router'
import { groupCountsQuery } from '~/api/counts'
import { flowQuery } from '~/api/flow'
import { IS_ALL, SCOPE } from '~/api/scope'
import { summaryQuery } from '~/api/summary'
import type { FleetFlow, Group, Incident, Rollout, Signal, Summary } from '~/api/types'
import { present } from '~/domain/agent-state'
import { rate } from '~/domain/figures'
import { hasTraffic, isStale } from '~/domain/flow'
import { capitalize, count, versionName } from '~/domain/format'
import { blockOf, teamText } from '~/domain/group'
import { concernsGroup, isAboutData, severityTone, silences } from '~/domain/incidents'
import { rolloutView } from '~/domain/rollout'
import { useOpenRollouts } from '~/flow/GateNote'
import { ClusterLink } from '~/regions/ClusterLink'
import { useTeam } from '~/session/team'
import { FleetBar } from '~/ui/FleetBar'
import { RevisionChip } from '~/ui/RevisionChip'
import table from '~/ui/Table.module.css'
import { useNow } from '~/ui/Time'
import { Toned } from '~/ui/Toned'
import { ToneIcon } from '~/ui/ToneIcon'
import { usePresent } from './present'
import classes from './GroupsTable.module.css'

interface Props {
  groups: Group[]
  /** The agents of the fleet. With them, the table shows delivered data and a sum, instead of selectors. */
  totals?: Summary['agents']
}

const COLUMNS: Signal[] = ['logs', 'traces', 'metrics']

/** Groups with their revisions and open rollouts. An incident is only a mark here. */
export function GroupsTable({ groups, totals }: Props) {
  const { incidents = [], warnings = [] } = useQuery(summaryQuery).data ?? {}
  const rollouts = useOpenRollouts()
  // The counts of several clusters cannot be told apart.
  const away = useQuery({ ...groupCountsQuery(usePresent('state=disconnected')), enabled: !IS_ALL }).data
  const flow = useQuery({ ...flowQuery(), enabled: Boolean(totals) }).data
  const isOld = isStale(flow?.at ?? null, useNow())
  const team = useTeam()
  return (
    <table className={`${table.table} ${classes.groups}`} aria-busy={!rollouts}>
      <Head hasRates={Boolean(totals)} />
      <tbody>
        {groups.map((group) => {
          const { name, region } = group
          const open = incidents.filter((one) => one.region === region && concernsGroup(one, name))
          const [incident] = open
          const request = warnings.find((one) => one.change_request && one.groups.includes(name))?.change_request
          const own = flow?.groups.find((one) => one.name === name && one.region === region)
          return (
            <tr key={`${region} ${name}`}>
              <td>
                {incident && (
                  <span className={classes.mark} title={incident.title}>
                    <ToneIcon tone={severityTone(incident)} size={14} />
                  </span>
                )}
                <ClusterLink region={region} to="/groups/$name" params={{ name }}>
                  <b>{name}</b>
                </ClusterLink>
                {IS_ALL && <span className="quiet"> in {region}</span>}
              </td>
              <Connected all={group.agents} away={away && Object.hasOwn(away, name) ? away[name] : 0} />
              <td>
                <Running group={group} />
              </td>
              <td>
                <Moving
                  group={group}
                  rollout={rollouts?.find((one) => one.group === name && one.region === region)}
                  request={SCOPE ? undefined : request}
                />
              </td>
              {totals ? (
                <Delivered flow={own} incidents={open} isOff={group.flow === 'off'} isOld={isOld} />
              ) : (
                <td className={classes.selector}>
                  <code>{group.selector}</code> {!team && <span className="quiet">{teamText(group)}</span>}
                </td>
              )}
            </tr>
          )
        })}
      </tbody>
      {totals && <Sum {...{ totals, flow, incidents, isOld }} />}
    </table>
  )
}

const Head = ({ hasRates }: { hasRates: boolean }) => (
  <thead>
    <tr>
      <th>Group</th>
      <th className={table.number}>{IS_ALL ? 'Agents' : 'Connected'}</th>
      <th>Revision</th>
      <th>Rollout</th>
      {hasRates ? (
        COLUMNS.map((signal, index) => (
          <th key={signal} className={classes.rate}>
            {index ? capitalize(signal) : `Delivered ${signal}`}
          </th>
        ))
      ) : (
        <th>Selector</th>
      )}
    </tr>
  </thead>
)

interface Figures<Flow> {
  flow?: Flow
  incidents: Incident[]
  isOld: boolean
}

const Sum = ({ totals, flow, incidents, isOld }: Figures<FleetFlow> & { totals: Summary['agents'] }) => (
  <tfoot>
    <tr>
      <td>All</td>
      <Connected all={present(totals)} away={totals.disconnected} />
      <td colSpan={2} className={classes.remark}>
        {flow?.edges.some(({ to_group }) => to_group) && 'Data that passes through several groups counts once.'}
      </td>
      <Delivered flow={flow} incidents={incidents} isOff={flow?.agents.off === present(totals)} isOld={isOld} />
    </tr>
  </tfoot>
)

const NONE = <span className={classes.none}>–</span>

const Connected = ({ all, away = 0 }: { all: number; away?: number }) => (
  <td className={`${table.number} ${classes.connected}`} data-unit={all === 1 ? 'agent' : 'agents'}>
    {count(Math.max(0, all - away))}
    {away > 0 && <span className="quiet"> of {count(all)}</span>}
  </td>
)

/** The revision that the members run until a rollout reaches them. */
function Running({ group: { settled, configuration } }: { group: Group }) {
  if (!settled) return configuration ? NONE : <span className="quiet">Nothing assigned</span>
  const summary = settled.revision_summary ?? versionName(settled)!
  return (
    <span className={classes.revision}>
      <RevisionChip number={settled.revision_number} />{' '}
      <span className="clip" title={summary}>
        {summary}
      </span>
    </span>
  )
}

/** The open rollout of a group, its blocked or partly reverted revision, or the change request that waits. */
function Moving({ group, rollout, request }: { group: Group; rollout?: Rollout; request?: string }) {
  if (rollout) {
    const { tone, label } = rolloutView(rollout)
    const { up_to_date, agents } = rollout.counts
    return (
      <ClusterLink region={group.region} className={classes.progress} to="/rollouts/$id" params={{ id: rollout.id }}>
        <RevisionChip number={rollout.to.revision_number} tone={tone} /> <span>{label}</span>
        <FleetBar whole={agents} shares={[{ label: 'Up to date', tone, count: up_to_date }]} />
        <span className="quiet">
          {count(up_to_date)} of {count(agents)}
        </span>
      </ClusterLink>
    )
  }
  if (blockOf(group)) {
    return (
      <ClusterLink region={group.region} className={classes.progress} to="/groups/$name" params={{ name: group.name }}>
        <RevisionChip number={group.configuration?.revision_number} tone="warn" /> <span>Blocked</span>
      </ClusterLink>
    )
  }
  if (group.latest_rollout && group.latest_rollout_state === 'partly_reverted') {
    return (
      <ClusterLink
        region={group.region}
        className={classes.progress}
        to="/rollouts/$id"
        params={{ id: group.latest_rollout }}
      >
        <RevisionChip number={group.settled?.revision_number} tone="warn" /> <span>Partly reverted</span>
      </ClusterLink>
    )
  }
  if (!request) return NONE
  return (
    <Link className="link" to="/rollouts/requests/$id" params={{ id: request }}>
      A change waits for approval
    </Link>
  )
}

function Delivered({
  flow,
  incidents,
  isOff,
  isOld,
}: Figures<Pick<FleetFlow, 'agents' | 'signals'>> & { isOff: boolean }) {
  if (isOff || isOld || !flow?.agents.reporting) {
    return (
      <td colSpan={3} className={`quiet ${classes.rate}`}>
        {isOff ? 'Flow is off' : flow && 'No recent report'}
      </td>
    )
  }
  return COLUMNS.map((signal) => {
    const rates = flow.signals[signal]
    // Only a silence that names the signal has measured a zero.
    const silence = incidents.find((one) => isAboutData(one) && silences(one, signal))
    return (
      <td key={signal} className={classes.rate} data-signal={signal}>
        {!hasTraffic(rates) ? (
          silence ? (
            <Toned tone={severityTone(silence)}>0</Toned>
          ) : (
            NONE
          )
        ) : rates.unconfirmed && !rates.sent ? (
          <span className="quiet">not judged</span>
        ) : (
          rate(rates.sent)
        )}
      </td>
    )
  })
}
