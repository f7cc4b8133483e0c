import { Link } from '@tanstack/react-router'
import type { FleetFlow } from '~/api/types'
import { count } from '~/domain/format'
import { is, printFilter } from '~/filter/terms'
import { Coded } from '~/ui/Coded'
import table from '~/ui/Table.module.css'
import { Toned } from '~/ui/Toned'
import classes from './FlowPage.module.css'

/** The API names at most this many groups for a cause. */
const GROUPS_MAX = 10

/** The agents that are missing from the figures, by their likely cause. */
export function Silent({ flow }: { flow: FleetFlow }) {
  const causes = flow.silent.map(({ text, agents, groups }) => {
    const within = groups.length > 0 && groups.length < GROUPS_MAX ? [is('group', ...groups)] : []
    return { text, agents, groups, terms: [is('flow', 'not_reporting'), ...within] }
  })
  const off = {
    text: 'They are in no group with flow, or its rollout has not reached them.',
    agents: flow.agents.off,
    groups: flow.groups.filter(({ agents }) => agents.off > 0).map(({ name }) => name),
    terms: [is('flow', 'off')],
  }
  return (
    <table className={`${table.table} ${classes.silent}`} aria-label="Agents that do not report">
      <thead>
        <tr>
          <th>Likely cause</th>
          <th>Groups</th>
          <th className={table.number}>Agents</th>
        </tr>
      </thead>
      <tbody>
        {[...causes, off]
          .filter(({ agents }) => agents > 0)
          .map(({ text, agents, groups, terms }) => (
            <tr key={text}>
              <td>
                <Toned tone="off">
                  <Coded text={text} />
                </Toned>
              </td>
              <td>
                {groups.slice(0, GROUPS_MAX).join(', ')}
                {groups.length > GROUPS_MAX && ', …'}
              </td>
              <td className={table.number}>
                <Link className="link" to="/agents" search={{ filter: printFilter(terms) }}>
                  {count(agents)}
                </Link>
              </td>
            </tr>
          ))}
      </tbody>
    </table>
  )
}
