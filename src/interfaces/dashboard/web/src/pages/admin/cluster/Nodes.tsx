import type { Cluster, ClusterNode } from '~/api/types'
import { LAG_MAX } from '~/domain/cluster'
import { count } from '~/domain/format'
import type { Tone } from '~/domain/tones'
import { Table } from '~/ui/Table'
import table from '~/ui/Table.module.css'
import { Toned } from '~/ui/Toned'
import { NodeMenu } from './NodeMenu'

function stateOf({ live, lag }: ClusterNode): [Tone, string] {
  if (!live) return ['bad', 'Not answering']
  if ((lag ?? 0) > LAG_MAX) return ['warn', `${count(lag ?? 0)} entries behind`]
  return ['ok', 'Live']
}

export function Nodes({ cluster }: { cluster: Cluster }) {
  return (
    <Table
      columns={['Node', 'State', 'Role', 'Agents', 'Lag', 'Version', 'OpAMP address']}
      numbers={['Agents', 'Lag']}
      hasActions
    >
      {cluster.nodes
        .toSorted((a, b) => a.name.localeCompare(b.name))
        .map((node) => {
          const [tone, label] = stateOf(node)
          return (
            <tr key={node.id}>
              <td>
                <b title={`Node ${node.id}`}>{node.name}</b>
              </td>
              <td>
                <Toned tone={tone}>{label}</Toned>
              </td>
              <td>
                {node.id === cluster.leader_id
                  ? 'Leader'
                  : node.role === 'voter'
                    ? 'Voter'
                    : node.demoted
                      ? 'Learner (demoted)'
                      : 'Learner'}
              </td>
              <td className={table.number}>{count(node.sessions)}</td>
              <td className={table.number}>{node.lag === null ? '–' : count(node.lag)}</td>
              <td>{node.version}</td>
              <td>
                <code>{node.opamp_address}</code>
              </td>
              <td>
                <NodeMenu node={node} leads={node.id === cluster.leader_id} />
              </td>
            </tr>
          )
        })}
    </Table>
  )
}
