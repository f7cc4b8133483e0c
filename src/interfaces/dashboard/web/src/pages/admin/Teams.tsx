import { useQuery } from '@tanstack/react-query'
import { Link } from '@tanstack/react-router'
import { useState } from 'react'
import { deleteTeam, teamsQuery } from '~/api/teams'
import type { Team } from '~/api/types'
import { ConfirmDialog } from '~/dialogs/ConfirmDialog'
import { count } from '~/domain/format'
import { TEAM_LABEL } from '~/domain/team'
import { is, printFilter } from '~/filter/terms'
import { RoleButton } from '~/session/RoleButton'
import { Loaded } from '~/ui/Loaded'
import { Section } from '~/ui/Section'
import { Table } from '~/ui/Table'
import table from '~/ui/Table.module.css'
import { Time } from '~/ui/Time'
import { RowButton } from './RowButton'
import { TeamDialog } from './TeamDialog'
import classes from './AdminPage.module.css'

/** Lists the teams that share the cluster. */
export function Teams() {
  const teams = useQuery(teamsQuery)
  const [editing, setEditing] = useState<{ team?: Team }>()
  const [deleting, setDeleting] = useState<Team>()
  return (
    <Section
      title="Teams"
      aside={
        <RoleButton needs="admin" onClick={() => setEditing({})}>
          New team
        </RoleButton>
      }
    >
      <Loaded query={teams} rows={1}>
        {(items) =>
          items.length ? (
            <List teams={items} onEdit={(team) => setEditing({ team })} onDelete={setDeleting} />
          ) : (
            <p className={classes.none}>None yet. A member of a team sees and changes only the fleet of that team.</p>
          )
        }
      </Loaded>
      {editing && (
        <TeamDialog
          team={editing.team}
          takenNames={teams.data?.map(({ name }) => name) ?? []}
          onClose={() => setEditing(undefined)}
        />
      )}
      {deleting && (
        <ConfirmDialog
          title={`Delete ${deleting.name}`}
          verb="Delete team"
          isDangerous
          run={() => deleteTeam(deleting.name)}
          onClose={() => setDeleting(undefined)}
        >
          A team can be deleted once nothing belongs to it and no group lists it.
        </ConfirmDialog>
      )}
    </Section>
  )
}

interface ListProps {
  teams: Team[]
  onEdit: (team: Team) => void
  onDelete: (team: Team) => void
}

const List = ({ teams, onEdit, onDelete }: ListProps) => (
  <Table columns={['Name', 'Description', 'Agents', 'Created']} numbers={['Agents']} hasActions>
    {teams.map((team) => (
      <tr key={team.name}>
        <td>
          <b>{team.name}</b>
        </td>
        <td className={classes.text}>{team.description}</td>
        <td className={table.number}>
          <Link className="link" to="/agents" search={{ filter: printFilter([is(`server.${TEAM_LABEL}`, team.name)]) }}>
            {count(team.agents)}
          </Link>
        </td>
        <td className="quiet">
          <Time at={team.created_at} /> by {team.created_by}
        </td>
        <td>
          <RowButton verb="Edit" name={team.name} onClick={() => onEdit(team)} />
          <RowButton
            verb="Delete"
            name={team.name}
            isDangerous
            why={team.agents ? 'It still has agents.' : undefined}
            onClick={() => onDelete(team)}
          />
        </td>
      </tr>
    ))}
  </Table>
)
