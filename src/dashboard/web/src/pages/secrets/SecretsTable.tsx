import type { Secret } from '~/api/types'
import { UsedBy } from '~/fleet/UsedBy'
import { RoleButton } from '~/session/RoleButton'
import table from '~/ui/Table.module.css'
import { Time } from '~/ui/Time'
import { Toned } from '~/ui/Toned'
import classes from './SecretsPage.module.css'

interface Props {
  secrets: Secret[]
  onEdit: (secret: Secret) => void
  onDelete: (secret: Secret) => void
}

export const SecretsTable = ({ secrets, ...actions }: Props) => (
  <div className={classes.secrets}>
    <table className={table.table}>
      <thead>
        <tr>
          <th>Name</th>
          <th className={table.number}>Version</th>
          <th>Hosts</th>
          <th>Used by</th>
          <th>Changed</th>
          <th>
            <span className="unseen">Actions</span>
          </th>
        </tr>
      </thead>
      <tbody>
        {secrets.map((secret) => (
          <Row key={secret.name} secret={secret} {...actions} />
        ))}
      </tbody>
    </table>
  </div>
)

function Row({ secret, onEdit, onDelete }: Omit<Props, 'secrets'> & { secret: Secret }) {
  const { name, version, hosts, lost, used_by, changed_at, changed_by } = secret
  // A group that is rolling out the current value still has an earlier one.
  const users = used_by.map(({ group, versions }) => ({ group, version: versions[0] ?? version }))
  return (
    <tr>
      <td>
        <b>{name}</b>
        {lost && (
          <p>
            <Toned tone="bad">Lost with the key: set it again</Toned>
          </p>
        )}
      </td>
      <td className={table.number}>{version}</td>
      <td>{hosts.length ? <code>{hosts.join(', ')}</code> : <span className="quiet">Any host</span>}</td>
      <td>
        <UsedBy users={users} newest={version} />
      </td>
      <td className="quiet">
        <Time at={changed_at} /> by {changed_by}
      </td>
      <td className={classes.actions}>
        <RoleButton
          needs="operator"
          variant="subtle"
          bd={0}
          aria-label={`Change ${name}`}
          onClick={() => onEdit(secret)}
        >
          Change…
        </RoleButton>
        <RoleButton
          needs="operator"
          variant="subtle"
          bd={0}
          color="danger"
          aria-label={`Delete ${name}`}
          why={used_by.length ? 'Groups use it.' : undefined}
          onClick={() => onDelete(secret)}
        >
          Delete…
        </RoleButton>
      </td>
    </tr>
  )
}
