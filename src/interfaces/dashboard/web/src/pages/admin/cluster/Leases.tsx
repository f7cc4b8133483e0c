import { useQuery } from '@tanstack/react-query'
import { leasesQuery } from '~/api/cluster'
import type { ClusterNode } from '~/api/types'
import { Loaded } from '~/ui/Loaded'
import { Section } from '~/ui/Section'
import table from '~/ui/Table.module.css'

const TEXTS: Record<string, string> = {
  rollout: 'Rollouts',
  deliveries: 'Restarts, pushes and messages',
  notifications: 'Notifications',
  incidents: 'Incidents',
  retention: 'Removal of expired data',
  'history-export': 'Export to Postgres',
  'history-retention': 'Removal of expired data from Postgres',
}

/** The tasks that one node performs for the whole cluster. */
export function Leases({ nodes }: { nodes: ClusterNode[] }) {
  const leases = useQuery(leasesQuery)
  return (
    <Section title="Leases">
      <Loaded query={leases} rows={3}>
        {({ items }) => (
          <table className={table.table}>
            <thead className="unseen">
              <tr>
                <th>Singleton task</th>
                <th>Node</th>
              </tr>
            </thead>
            <tbody>
              {items.map(({ name, held, node_id }) => (
                <tr key={name}>
                  <td>{TEXTS[name] ?? name}</td>
                  <td>
                    {held ? (
                      nodes.find((node) => node.id === node_id)?.name
                    ) : (
                      <span className="quiet">No node right now</span>
                    )}
                  </td>
                </tr>
              ))}
            </tbody>
          </table>
        )}
      </Loaded>
    </Section>
  )
}
