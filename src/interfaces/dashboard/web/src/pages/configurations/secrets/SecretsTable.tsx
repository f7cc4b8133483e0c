import { useInfiniteQuery } from '@tanstack/react-query'
import { Link } from '@tanstack/react-router'
import { rolloutsQuery } from '~/api/rollouts'
import type { Rollout, Secret } from '~/api/types'
import { progressText, rolloutView } from '~/domain/rollout'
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
  const open = useInfiniteQuery(rolloutsQuery({ state: 'open' })).data ?? []
  return (
    <Table
      columns={['Name', showsTeams && 'Team', 'Version', 'Hosts', 'Used by', 'Changed']}
      numbers={['Version']}
      hasActions
    >
      {secrets.map((secret) => (
        <Row key={`${secret.team} ${secret.name}`} secret={secret} showsTeam={showsTeams} open={open} {...actions} />
      ))}
    </Table>
  )
}

interface RowProps extends Omit<Props, 'secrets'> {
  secret: Secret
  showsTeam: boolean
  /** All open rollouts. */
  open: Rollout[]
}

function Row({ secret, showsTeam, open, onEdit, onDelete }: RowProps) {
  const { name, version, hosts, lost, used_by, updated_at, updated_by } = secret
  // A group that is rolling out the current value still has an earlier one.
  const users = used_by.map(({ group, versions }) => ({ group, version: versions[0] ?? version }))
  // The secrets of two teams can have the same name.
  const rollouts = open.filter(
    ({ group, renewed_secrets }) => renewed_secrets?.includes(name) && users.some((user) => user.group === group),
  )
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
        {rollouts.map((rollout) => (
          <p key={rollout.id} className="quiet">
            <Link className="link" to="/rollouts/$id" params={{ id: rollout.id }}>
              Rollout to {rollout.group}
            </Link>
            : {rolloutView(rollout).label.toLowerCase()}, {progressText(rollout.counts)}
          </p>
        ))}
      </td>
      <td className="quiet">
        <Time at={updated_at} /> by {updated_by}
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
