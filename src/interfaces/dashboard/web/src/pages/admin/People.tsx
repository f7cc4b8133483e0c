import { useQuery } from '@tanstack/react-query'
import { useState } from 'react'
import { peopleQuery, removePerson } from '~/api/access'
import type { Person } from '~/api/types'
import { ConfirmDialog } from '~/dialogs/ConfirmDialog'
import { ROLES } from '~/session/permission'
import { useShowsTeams } from '~/session/team'
import { Loaded } from '~/ui/Loaded'
import { Section } from '~/ui/Section'
import { Table } from '~/ui/Table'
import { TeamCell } from '~/ui/TeamCell'
import { Time } from '~/ui/Time'
import { RowButton } from './RowButton'
import classes from './AdminPage.module.css'

/** Lists the people who have signed in at the identity provider. */
export function People() {
  const people = useQuery(peopleQuery)
  const [removing, setRemoving] = useState<Person>()
  return (
    <Section title="People">
      <Loaded query={people} rows={1}>
        {({ items }) =>
          items.length ? (
            <List people={items} onRemove={setRemoving} />
          ) : (
            <p className={classes.none}>No person has signed in at an identity provider yet.</p>
          )
        }
      </Loaded>
      {people.data?.continue && (
        <p className={classes.none}>
          There are more. <code>ampora admin people list</code> shows them all.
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

function List({ people, onRemove }: { people: Person[]; onRemove: (person: Person) => void }) {
  const showsTeams = useShowsTeams(people)
  return (
    <Table columns={['Name', 'Role', showsTeams && 'Team', 'Last sign-in', 'Sessions']} hasActions>
      {people
        .toSorted((one, other) => one.name.localeCompare(other.name))
        .map((person) => (
          <tr key={person.id}>
            <td>
              <b>{person.name}</b>
            </td>
            <td title={person.claims.join(', ')}>{person.role ? ROLES[person.role].label : 'No access'}</td>
            {showsTeams && <TeamCell team={person.team} />}
            <td className="quiet">
              <Time at={person.signed_in_at} />
            </td>
            <td className="quiet">{person.sessions || 'None'}</td>
            <td>
              <RowButton verb="Remove" name={person.name} isDangerous onClick={() => onRemove(person)} />
            </td>
          </tr>
        ))}
    </Table>
  )
}
