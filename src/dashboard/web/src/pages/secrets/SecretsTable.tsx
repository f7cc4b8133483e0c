import type { Secret } from '~/api/types'
import { UsedBy } from '~/fleet/UsedBy'
import { RoleButton } from '~/session/RoleButton'
import { useShowsTeams } from '~/session/team'
import { Table } from '~/ui/Table'
import table from '~/ui/Table.module.css'
import { TeamCell } from '~/ui/TeamCell'
import { Time } from '~/ui/Time'
import { Toned } from '~/ui/Toned'

interface Props {
  secrets: Secret[]
  onEdit: (secret: Secret) => void
  onDelete: (secret: Secret) => void
}

export function SecretsTable({ secrets, ...actions }: Props) {
  const showsTeams = useShowsTeams(secrets)
  return (
    <Table
      columns={['Name', showsTeams && 'Team', 'Version', 'Hosts', 'Used by', 'Changed']}
      numbers={['Version']}
      hasActions
    >
      {secrets.map((secret) => (
        <Row key={`${secret.team} ${secret.name}`} secret={secret} showsTeam={showsTeams} {...actions} />
      ))}
    </Table>
  )
}

function Row({ secret, showsTeam, onEdit, onDelete }: Omit<Props, 'secrets'> & { secret: Secret; showsTeam: boolean }) {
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
      {showsTeam && <TeamCell team={secret.team} />}
      <td className={table.number}>{version}</td>
      <td>{hosts.length ? <code>{hosts.join(', ')}</code> : <span className="quiet">Any host</span>}</td>
      <td>
        <UsedBy users={users} newest={version} />
      </td>
      <td className="quiet">
        <Time at={changed_at} /> by {changed_by}
      </td>
      <td>
        <RoleButton needs="operator" variant="subtle" aria-label={`Change ${name}`} onClick={() => onEdit(secret)}>
          Change…
        </RoleButton>
        <RoleButton
          needs="operator"
          variant="subtle"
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
