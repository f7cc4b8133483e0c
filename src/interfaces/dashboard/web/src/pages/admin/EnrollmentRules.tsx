import { useQuery } from '@tanstack/react-query'
import { useState } from 'react'
import { deleteEnrollmentRule, enrollmentRulesQuery } from '~/api/access'
import type { EnrollmentRule } from '~/api/types'
import { ConfirmDialog } from '~/dialogs/ConfirmDialog'
import { exactDuration } from '~/domain/format'
import { useShowsTeams } from '~/session/team'
import { Loaded } from '~/ui/Loaded'
import { Section } from '~/ui/Section'
import { Table } from '~/ui/Table'
import { TeamCell } from '~/ui/TeamCell'
import { RowButton } from './RowButton'
import classes from './AdminPage.module.css'

/** Lists the rules that admit agents by a JWT or by a certificate of another authority. */
export function EnrollmentRules() {
  const rules = useQuery(enrollmentRulesQuery)
  const [deleting, setDeleting] = useState<string>()
  return (
    <Section title="Enrollment rules">
      <Loaded query={rules} rows={1}>
        {(items) =>
          items.length ? (
            <List rules={items} onDelete={setDeleting} />
          ) : (
            <p className={classes.none}>
              None yet. <code>ampora admin enrollment rules put</code> admits pods, or hosts with your own certificates.
            </p>
          )
        }
      </Loaded>
      {deleting && (
        <ConfirmDialog
          title={`Delete ${deleting}`}
          verb="Delete rule"
          isDangerous
          run={() => deleteEnrollmentRule(deleting)}
          onClose={() => setDeleting(undefined)}
        >
          All agents that it has admitted are disconnected at once, and their credentials end.
        </ConfirmDialog>
      )}
    </Section>
  )
}

function List({ rules, onDelete }: { rules: EnrollmentRule[]; onDelete: (name: string) => void }) {
  const showsTeams = useShowsTeams(rules)
  return (
    <Table columns={['Name', showsTeams && 'Team', 'Accepts']} hasActions>
      {rules.map(({ name, team, jwt, certificate, forget_after_seconds }) => (
        <tr key={name}>
          <td>
            <b>{name}</b>
            {forget_after_seconds && (
              <div className="quiet">forgets agents after {exactDuration(forget_after_seconds)}</div>
            )}
          </td>
          {showsTeams && <TeamCell team={team} />}
          <td className="quiet">{jwt ? `JWTs of ${jwt.issuer}` : `Certificates for ${certificate?.pattern}`}</td>
          <td>
            <RowButton verb="Delete" name={name} isDangerous onClick={() => onDelete(name)} />
          </td>
        </tr>
      ))}
    </Table>
  )
}
