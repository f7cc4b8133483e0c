import { useQuery } from '@tanstack/react-query'
import { useState } from 'react'
import { deleteRoleBinding, roleBindingsQuery } from '~/api/access'
import type { RoleBinding } from '~/api/types'
import { ConfirmDialog } from '~/dialogs/ConfirmDialog'
import { ROLES, useIsAtLeast } from '~/session/permission'
import { RoleButton } from '~/session/RoleButton'
import { Loaded } from '~/ui/Loaded'
import { Section } from '~/ui/Section'
import table from '~/ui/Table.module.css'
import { RoleBindingDialog } from './RoleBindingDialog'
import classes from './SettingsPage.module.css'

/** Lists the rules that give roles to people and CI jobs. Only administrators see them. */
export function RoleBindings() {
  const isAdmin = useIsAtLeast('admin')
  const bindings = useQuery({ ...roleBindingsQuery, enabled: isAdmin })
  const [editing, setEditing] = useState<{ binding?: RoleBinding }>()
  const [deleting, setDeleting] = useState<RoleBinding>()
  return (
    <Section
      title="Role bindings"
      aside={
        <RoleButton needs="admin" onClick={() => setEditing({})}>
          New binding
        </RoleButton>
      }
    >
      {isAdmin ? (
        <Loaded query={bindings}>
          {(items) =>
            items.length ? (
              <List bindings={items} onEdit={(binding) => setEditing({ binding })} onDelete={setDeleting} />
            ) : (
              <p className={classes.none}>None yet. Without one, no identity provider and no CI job gives access.</p>
            )
          }
        </Loaded>
      ) : (
        <p className={classes.none}>Only administrators see and change them.</p>
      )}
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
  onEdit: (binding: RoleBinding) => void
  onDelete: (binding: RoleBinding) => void
}

const List = ({ bindings, onEdit, onDelete }: ListProps) => (
  <table className={table.table}>
    <thead>
      <tr>
        <th>Name</th>
        <th>Role</th>
        <th>For</th>
        <th>Claims</th>
        <th colSpan={2}>
          <span className="unseen">Actions</span>
        </th>
      </tr>
    </thead>
    <tbody>
      {bindings.map((binding) => (
        <tr key={binding.name}>
          <td>
            <b>{binding.name}</b>
          </td>
          <td>{ROLES[binding.role].label}</td>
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
          <td className={classes.actions}>
            <RoleButton
              needs="admin"
              variant="subtle"
              aria-label={`Edit ${binding.name}`}
              onClick={() => onEdit(binding)}
            >
              Edit…
            </RoleButton>
          </td>
          <td className={classes.actions}>
            <RoleButton
              needs="admin"
              variant="subtle"
              color="danger"
              aria-label={`Delete ${binding.name}`}
              onClick={() => onDelete(binding)}
            >
              Delete…
            </RoleButton>
          </td>
        </tr>
      ))}
    </tbody>
  </table>
)
