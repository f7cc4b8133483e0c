import { useQuery } from '@tanstack/react-query'
import { useState } from 'react'
import { peopleQuery, removePerson } from '~/api/access'
import type { Person } from '~/api/types'
import { ConfirmDialog } from '~/dialogs/ConfirmDialog'
import { ROLES, useIsAtLeast } from '~/session/permission'
import { RoleButton } from '~/session/RoleButton'
import { Loaded } from '~/ui/Loaded'
import { Section } from '~/ui/Section'
import table from '~/ui/Table.module.css'
import { Time } from '~/ui/Time'
import classes from './SettingsPage.module.css'

/** Lists the people who have signed in at the identity provider. Only administrators see them. */
export function People() {
  const isAdmin = useIsAtLeast('admin')
  const people = useQuery({ ...peopleQuery, enabled: isAdmin })
  const [removing, setRemoving] = useState<Person>()
  if (!isAdmin) return null
  return (
    <Section title="People">
      <Loaded query={people}>
        {({ items }) =>
          items.length ? (
            <List people={items} onRemove={setRemoving} />
          ) : (
            <p className={classes.none}>Nobody has signed in at an identity provider.</p>
          )
        }
      </Loaded>
      {people.data?.continue && (
        <p className={classes.none}>
          There are more. <code>ampora people list</code> shows them all.
        </p>
      )}
      {removing && (
        <ConfirmDialog
          title={`Remove ${removing.name}`}
          verb="Remove person"
          isDangerous
          run={() => removePerson(removing.id)}
          onClose={() => setRemoving(undefined)}
        >
          All sessions of this person end at once. The person can sign in again while the provider and a binding allow
          it. API tokens that the person owns keep working.
        </ConfirmDialog>
      )}
    </Section>
  )
}

const List = ({ people, onRemove }: { people: Person[]; onRemove: (person: Person) => void }) => (
  <table className={table.table}>
    <thead>
      <tr>
        <th>Name</th>
        <th>Role</th>
        <th>Last sign-in</th>
        <th>Sessions</th>
        <th>
          <span className="unseen">Actions</span>
        </th>
      </tr>
    </thead>
    <tbody>
      {people
        .toSorted((one, other) => one.name.localeCompare(other.name))
        .map((person) => (
          <tr key={person.id}>
            <td>
              <b>{person.name}</b>
            </td>
            <td title={person.claims.join(', ')}>{person.role ? ROLES[person.role].label : 'No access'}</td>
            <td className="quiet">
              <Time at={person.signed_in_at} />
            </td>
            <td className="quiet">{person.sessions || 'None'}</td>
            <td className={classes.actions}>
              <RoleButton
                needs="admin"
                variant="subtle"
                color="danger"
                aria-label={`Remove ${person.name}`}
                onClick={() => onRemove(person)}
              >
                Remove…
              </RoleButton>
            </td>
          </tr>
        ))}
    </tbody>
  </table>
)
