import { useQuery } from '@tanstack/react-query'
import { regionsQuery } from '~/api/regions'
import { present } from '~/domain/agent-state'
import { count } from '~/domain/format'
import { Section } from '~/ui/Section'
import table from '~/ui/Table.module.css'
import { Time } from '~/ui/Time'
import { Toned } from '~/ui/Toned'

/** The other clusters, with their numbers at the last contact. */
export function Regions() {
  const regions = useQuery(regionsQuery).data?.items
  if (!regions?.length) return null
  return (
    <Section title="Other clusters">
      <table className={table.table}>
        <thead>
          <tr>
            <th>Cluster</th>
            <th>State</th>
            <th>Grant</th>
            <th className={table.number}>Healthy</th>
          </tr>
        </thead>
        <tbody>
          {regions.map(({ name, state, since, reason, grant, summary, version }) => (
            <tr key={name}>
              <td>
                <a href={`/clusters/${name}/`} title={version ? `Version ${version}` : undefined}>
                  {name}
                </a>
              </td>
              <td title={reason ?? undefined}>
                {state !== 'reachable' ? (
                  <Toned tone="bad">
                    Unreachable, <Time at={since} suffix="" />
                  </Toned>
                ) : summary?.cluster.quorum ? (
                  <Toned tone="ok">Reachable</Toned>
                ) : (
                  <Toned tone="warn">No leader</Toned>
                )}
              </td>
              <td>{grant}</td>
              <td className={table.number}>
                {summary && state === 'reachable'
                  ? `${count(summary.agents.healthy ?? 0)} of ${count(present(summary.agents))}`
                  : '–'}
              </td>
            </tr>
          ))}
        </tbody>
      </table>
    </Section>
  )
}
