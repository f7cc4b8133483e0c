import { useDisclosure } from '@mantine/hooks'
import { IconPlus } from '@tabler/icons-react'
import { useQuery } from '@tanstack/react-query'
import { clusterQuery } from '~/api/cluster'
import type { Cluster } from '~/api/types'
import { tolerance } from '~/domain/cluster'
import { Regions } from '~/regions/Regions'
import { RoleButton } from '~/session/RoleButton'
import { Loaded } from '~/ui/Loaded'
import { Section } from '~/ui/Section'
import { AddNodeDialog } from './AddNodeDialog'
import { Leases } from './Leases'
import { Load } from './Load'
import { Nodes } from './Nodes'
import { Subsystems } from './Subsystems'
import classes from './ClusterTab.module.css'

/** The responding node. */
const nameOf = ({ nodes, node_id }: Cluster) => nodes.find((node) => node.id === node_id)?.name ?? 'this node'

export function ClusterTab() {
  const cluster = useQuery(clusterQuery)
  const [adding, add] = useDisclosure(false)
  return (
    <Section
      title="Nodes"
      aside={
        <RoleButton needs="admin" leftSection={<IconPlus size={15} />} onClick={add.open}>
          Add a node
        </RoleButton>
      }
    >
      <Loaded query={cluster}>
        {(found) => (
          <>
            <Nodes cluster={found} />
            <p className={classes.tolerance}>{tolerance(found)}</p>
            <div className={classes.columns}>
              <Load node={nameOf(found)} />
              <Subsystems node={nameOf(found)} />
              <Leases nodes={found.nodes} />
              <Regions />
            </div>
          </>
        )}
      </Loaded>
      {adding && <AddNodeDialog onClose={add.close} />}
    </Section>
  )
}
