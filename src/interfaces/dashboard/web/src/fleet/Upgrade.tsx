import { useQuery } from '@tanstack/react-query'
import { Link } from '@tanstack/react-router'
import { upgradeQuery } from '~/api/packages'
import type { AgentRow } from '~/api/types'
import { COLLECTOR_STATES, collectorStatus } from '~/domain/collector'
import { sentence } from '~/domain/format'
import { is } from '~/filter/terms'
import { Coded } from '~/ui/Coded'
import { Status } from '~/ui/Status'
import { Breakdown } from './Breakdown'
import classes from './Upgrade.module.css'

const AgentLink = ({ agent }: { agent: AgentRow }) => (
  <Link className="link" to="/agents/$uid" params={{ uid: agent.instance_uid }}>
    {agent.name}
  </Link>
)

/** How far the members of a group are with its collector: each error with its remedy, and some downloads. */
export function Upgrade({ group, collector }: { group: string; collector: string }) {
  const { data } = useQuery(upgradeQuery(group))
  if (!data) return null
  const errors = [...new Map(data.failed.map((agent) => [agent.collector?.error, agent])).values()]
  return (
    <div className={classes.upgrade}>
      <Breakdown
        title="Collector"
        filterKey="collector_state"
        views={COLLECTOR_STATES}
        counts={data.counts}
        within={[is('group', group)]}
        aside={collector}
      />
      {errors.length + data.downloading.length > 0 && (
        <ul className={classes.agents} aria-label="Errors and downloads">
          {errors.map(
            (agent) =>
              agent.collector && (
                <li key={agent.instance_uid}>
                  <Status view={collectorStatus(agent.collector)} />{' '}
                  {data.failed.length > errors.length ? '– such as' : '–'} <AgentLink agent={agent} />
                  <p className="quiet">
                    <Coded text={sentence(agent.collector.remedy)} />
                  </p>
                </li>
              ),
          )}
          {data.downloading.map((agent) => (
            <li key={agent.instance_uid}>
              <AgentLink agent={agent} />
              <progress aria-label={`Download of ${agent.name}`} max={100} value={agent.collector?.percent ?? 0} />
              {agent.collector?.percent} %
            </li>
          ))}
        </ul>
      )}
    </div>
  )
}
