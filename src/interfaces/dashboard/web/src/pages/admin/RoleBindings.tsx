import { useQuery } from '@tanstack/react-query'
import { useState } from 'react'
import { deleteRoleBinding, roleBindingsQuery } from '~/api/access'
import type { RoleBinding } from '~/api/types'
import { ConfirmDialog } from '~/dialogs/ConfirmDialog'
import { ROLES } from '~/session/permission'
import { RoleButton } from '~/session/RoleButton'
import { useShowsTeams, useTeam } from '~/session/team'
import { Loaded } from '~/ui/Loaded'
import { Section } from '~/ui/Section'
import { Table } from '~/ui/Table'
import { TeamCell } from '~/ui/TeamCell'
import { RoleBindingDialog } from './RoleBindingDialog'
import { RowButton } from './RowButton'
import classes from './AdminPage.module.css'

/** Lists the rules that give roles to people and CI jobs. */
export function RoleBindings() {
  const why = useTeam() && 'Only an administrator without a team changes role bindings.'
  const bindings = useQuery(roleBindingsQuery)
  const [editing, setEditing] = useState<{ binding?: RoleBinding }>()
  const [deleting, setDeleting] = useState<RoleBinding>()
  return (
    <Section
      title="Role bindings"
      aside={
        <RoleButton needs="admin" why={why} onClick={() => setEditing({})}>
          New binding
        </RoleButton>
      }
    >
      <Loaded query={bindings}>
        {(items) =>
          items.length ? (
            <List bindings={items} why={why} onEdit={(binding) => setEditing({ binding })} onDelete={setDeleting} />
          ) : (
            <p className={classes.none}>None yet. Without one, no identity provider and no CI job gives access.</p>
          )
        }
      </Loaded>
      {editing && (
        <RoleBindingDialog
          binding={editing.binding}
          takenNames={bindings.data?.map(({ name }) => name) ?? []}
          onClose={() => setEditing(undefined)}
        />
      )}
      {deleting && (
        <ConfirmDialog
          title={`Delete ${deleting.name}`}
          verb="Delete binding"
          isDangerous
          run={() => deleteRoleBinding(deleting.name)}
          onClose={() => setDeleting(undefined)}
        >
          Everyone who has a role only through this binding loses it at once, also in open sessions. API tokens keep
          working.
        </ConfirmDialog>
      )}
    </Section>
  )
}

interface ListProps {
  bindings: RoleBinding[]
  /** The reason why the user cannot change them. */
  why?: string
  onEdit: (binding: RoleBinding) => void
  onDelete: (binding: RoleBinding) => void
}

function List({ bindings, why, onEdit, onDelete }: ListProps) {
  const showsTeams = useShowsTeams(bindings)
  return (
    <Table columns={['Name', 'Role', showsTeams && 'Team', 'For', 'Claims']} hasActions>
      {bindings.map((binding) => (
        <tr key={binding.name}>
          <td>
            <b>{binding.name}</b>
          </td>
          <td>{ROLES[binding.role].label}</td>
          {showsTeams && <TeamCell team={binding.team} />}
          <td className="quiet" title={binding.issuer}>
            {binding.audience ? 'JWTs of' : 'People at'} {new URL(binding.issuer).host}
          </td>
          <td className={classes.claims}>
            {Object.entries(binding.claims).map(([name, value]) => (
              <code key={name}>
                {name}={value}
              </code>
            ))}
          </td>
          <td>
            <RowButton verb="Edit" why={why} name={binding.name} onClick={() => onEdit(binding)} />
            <RowButton verb="Delete" why={why} name={binding.name} isDangerous onClick={() => onDelete(binding)} />
          </td>
        </tr>
      ))}
    </Table>
  )
}
