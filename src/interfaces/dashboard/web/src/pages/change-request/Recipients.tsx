import { useQuery } from '@tanstack/react-query'
import { Link } from '@tanstack/react-router'
import { flowQuery } from '~/api/flow'
import type { ChangeRequest, FleetFlow } from '~/api/types'
import { rate } from '~/domain/figures'
import { ITEMS, SIGNALS } from '~/domain/flow'
import { count, duration, plural } from '~/domain/format'
import { PRESETS } from '~/domain/group'
import { useCanOpenGroup } from '~/session/team'
import { Table } from '~/ui/Table'
import table from '~/ui/Table.module.css'
import classes from './ChangeRequestPage.module.css'

/** The groups in which the change starts a rollout. */
export function Recipients({ request: { groups, state } }: { request: ChangeRequest }) {
  const isOpen = state === 'open'
  const flow = useQuery({ ...flowQuery(), enabled: isOpen }).data
  const canOpenGroup = useCanOpenGroup()
  if (!groups.length) return null
  return (
    <details className={classes.folded}>
      <summary>Show the groups and their stages</summary>
      <Table
        columns={['Group', 'Agents', isOpen && 'Sends now', 'Agents per stage', 'Takes at least']}
        numbers={['Agents', 'Takes at least']}
      >
        {groups.map(({ name, agents, plan, stages, stage_agents = [], soak_seconds }) => (
          <tr key={name}>
            <td>
              {canOpenGroup(name) ? (
                <Link to="/groups/$name" params={{ name }}>
                  <b>{name}</b>
                </Link>
              ) : (
                <b>{name}</b>
              )}
            </td>
            <td className={table.number}>{count(agents)}</td>
            {isOpen && (
              <td>
                <Sent flow={flow?.groups.find((group) => group.name === name)} />
              </td>
            )}
            <td>
              {plan === 'staged'
                ? stage_agents.map(count).join(', then ') || plural(stages, 'stage')
                : (PRESETS[plan]?.label ?? plan)}
            </td>
            <td className={table.number}>{soak_seconds ? duration(soak_seconds) : '–'}</td>
          </tr>
        ))}
      </Table>
    </details>
  )
}

function Sent({ flow }: { flow?: FleetFlow['groups'][number] }) {
  if (!flow?.agents.reporting) return <span className="quiet">Unknown</span>
  const sent = SIGNALS.filter((signal) => flow.signals[signal].sent > 0)
  return sent.map((signal) => `${rate(flow.signals[signal].sent)} ${ITEMS[signal]}`).join(', ') || 'Nothing'
}
