import { useState } from 'react'
import type { DestinationFlow, FleetFlow } from '~/api/types'
import { timesOf, valuesOf } from '~/charts/series'
import { rate, share } from '~/domain/figures'
import { QUEUE_WARNING } from '~/domain/flow'
import { agents, capitalize, count } from '~/domain/format'
import type { Tone } from '~/domain/tones'
import { is, printFilter } from '~/filter/terms'
import { Failed } from '~/flow/FlowTable'
import { ClusterLink } from '~/regions/ClusterLink'
import { Section } from '~/ui/Section'
import { Sparkline } from '~/ui/Sparkline'
import table from '~/ui/Table.module.css'
import { Time } from '~/ui/Time'
import { Toned } from '~/ui/Toned'
import { useView } from './view'
import classes from './FlowPage.module.css'

const SHOWN = 8

interface Props {
  flow: FleetFlow
  /** The destinations to list, with problems first. */
  hosts: DestinationFlow[]
  items: string
  isOld: boolean
}

function stateOf(host: DestinationFlow, isOld: boolean): [Tone, string] {
  const { sent, failed, unconfirmed, losing, fullest_queue } = host
  if (losing > 0) return ['bad', `Failing on ${agents(losing)}`]
  if (failed > 0) return ['bad', 'Some items failed']
  if ((fullest_queue?.share ?? 0) >= QUEUE_WARNING) return ['warn', 'A queue is filling']
  if (isOld) return ['off', 'Unknown']
  if (unconfirmed > 0) return ['off', `${rate(unconfirmed)} cannot be judged`]
  return sent > 0 ? ['ok', 'Delivering'] : ['off', 'Idle']
}

export function Destinations({ flow, hosts, items, isOld }: Props) {
  const { range } = useView()
  const [showsAll, setShowsAll] = useState(false)
  const isCut = !showsAll && hosts.length > SHOWN
  return (
    <Section
      title="Destinations"
      aside={
        <span className={classes.aside}>
          {isCut ? `${SHOWN} of ${count(hosts.length)}` : capitalize(items)}, problems first
          {isCut && (
            <button type="button" className="link" onClick={() => setShowsAll(true)}>
              Show all
            </button>
          )}
        </span>
      }
    >
      <table className={`${table.table} ${classes.destinations}`}>
        <thead>
          <tr>
            <th>Host</th>
            <th>State</th>
            <th className={table.number}>Delivered</th>
            <th className={table.number}>Failed</th>
            <th>Fullest queue</th>
            <th className={table.number}>Agents</th>
            <th>{capitalize(range.period)}</th>
          </tr>
        </thead>
        <tbody>
          {hosts.slice(0, isCut ? SHOWN : undefined).map((host) => (
            <Destination key={`${host.region} ${host.name}`} host={host} flow={flow} isOld={isOld} />
          ))}
        </tbody>
      </table>
    </Section>
  )
}

function Destination({
  host,
  flow: { edges, series },
  isOld,
}: {
  host: DestinationFlow
  flow: FleetFlow
  isOld: boolean
}) {
  const { name, region, signal, fullest_queue: queue, losing_since } = host
  const [tone, state] = stateOf(host, isOld)
  const groups = edges
    .filter((edge) => edge.to === name && edge.signal === signal && edge.region === region && edge.losing > 0)
    .map(({ from }) => from)
  const filter = printFilter([is('flow', 'losing'), ...(groups.length ? [is('group', ...groups)] : [])])
  const trend = new Map(series.points.map((point, index) => [point, host.trend[index]]))
  return (
    <tr>
      <td>
        {name} {region && <span className="quiet">from {region}</span>}
      </td>
      <td>
        <Toned tone={tone}>
          {host.losing > 0 ? (
            <ClusterLink region={region} to="/agents" search={{ filter }}>
              {state}
            </ClusterLink>
          ) : (
            state
          )}{' '}
          {losing_since && (
            <span className="quiet">
              for <Time at={losing_since} suffix="" />
            </span>
          )}
        </Toned>
      </td>
      <td className={table.number} data-label="delivered">
        {rate(host.sent)}
      </td>
      <td className={table.number} data-label="failed">
        <Failed value={host.failed} />
      </td>
      <td>
        {queue ? (
          <span className={classes.queue} data-tone={queue.share >= QUEUE_WARNING ? 'warn' : 'off'}>
            <i>
              <i style={{ width: `${queue.share * 100}%` }} />
            </i>
            <b>{share(queue.share)}</b>
            <ClusterLink region={region} className="quiet clip" to="/agents/$uid" params={{ uid: queue.instance_uid }}>
              {queue.name}
            </ClusterLink>
          </span>
        ) : (
          <span className="quiet">unknown</span>
        )}
      </td>
      <td className={table.number}>{count(host.agents)}</td>
      <td>
        <Sparkline
          tone={tone === 'bad' ? tone : 'off'}
          values={valuesOf(series, timesOf(series), (point) => trend.get(point) ?? null)}
        />
      </td>
    </tr>
  )
}
