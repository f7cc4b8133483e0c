import { useQuery } from '@tanstack/react-query'
import { Link } from '@tanstack/react-router'
import { versionCountsQuery } from '~/api/counts'
import { count } from '~/domain/format'
import { commonVersions, newestFirst } from '~/domain/software'
import { is, printFilter } from '~/filter/terms'
import { FleetBar } from '~/ui/FleetBar'
import { Loaded } from '~/ui/Loaded'
import { Section } from '~/ui/Section'
import table from '~/ui/Table.module.css'
import classes from './Groups.module.css'

const SHOWN = 6

/** The fleet by the version of its software. Each version links to its agents. */
export function CollectorVersions() {
  const counts = useQuery(versionCountsQuery)
  return (
    <Section title="Collector versions">
      <Loaded query={counts}>{({ total, by }) => <VersionTable total={total} counts={by.agent_version} />}</Loaded>
    </Section>
  )
}

function VersionTable({ total, counts }: { total: number; counts?: Record<string, number> }) {
  const { common, others } = commonVersions(counts, SHOWN)
  const named = common.toSorted(newestFirst).map(({ version, agents }) => ({
    label: version,
    filter: printFilter([is('agent_version', version)]),
    agents,
  }))
  const notNamed = printFilter([{ key: 'agent_version', operator: '!=', values: common.map(({ version }) => version) }])
  const rows = [
    ...named,
    { label: 'Other versions', filter: `agent_version, ${notNamed}`, agents: others },
    {
      label: 'Not reported',
      filter: '!agent_version',
      agents: named.reduce((n, row) => n - row.agents, total - others),
    },
  ]
  return (
    <table className={table.table}>
      <thead>
        <tr>
          <th>Version</th>
          <th className={classes.wide}>Share</th>
          <th className={table.number}>Agents</th>
        </tr>
      </thead>
      <tbody>
        {rows
          .filter((row) => row.agents > 0)
          .map(({ label, filter, agents }) => (
            <tr key={filter}>
              <td>
                <Link className="clip" to="/agents" search={{ filter }}>
                  {label}
                </Link>
              </td>
              <td className={classes.bar}>
                <FleetBar shares={[{ label: `of ${count(total)}`, tone: 'off', count: agents }]} whole={total} />
              </td>
              <td className={table.number}>{count(agents)}</td>
            </tr>
          ))}
      </tbody>
    </table>
  )
}
