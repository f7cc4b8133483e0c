import { useQuery } from '@tanstack/react-query'
import { useState } from 'react'
import { enrollmentTokensQuery, revokeEnrollmentToken } from '~/api/access'
import type { EnrollmentToken } from '~/api/types'
import { agents, count } from '~/domain/format'
import { ConfirmDialog } from '~/dialogs/ConfirmDialog'
import { useIsAtLeast } from '~/session/permission'
import { RoleButton } from '~/session/RoleButton'
import { useShellActions } from '~/shell/shell-actions'
import { Loaded } from '~/ui/Loaded'
import { Section } from '~/ui/Section'
import table from '~/ui/Table.module.css'
import { Time } from '~/ui/Time'
import { Expiry } from './Expiry'
import classes from './SettingsPage.module.css'

/** Lists the tokens with which agents enroll. */
export function EnrollmentTokens() {
  const mayRead = useIsAtLeast('admin')
  const tokens = useQuery({ ...enrollmentTokensQuery, enabled: mayRead })
  const { addAgents } = useShellActions()
  const [revoking, setRevoking] = useState<EnrollmentToken>()
  return (
    <Section
      title="Enrollment tokens"
      aside={
        <RoleButton needs="operator" onClick={addAgents}>
          Add agents
        </RoleButton>
      }
    >
      {!mayRead && <p className={classes.none}>Only administrators see them.</p>}
      {mayRead && (
        <Loaded query={tokens}>
          {(items) =>
            items.length ? (
              <List tokens={items} onRevoke={setRevoking} />
            ) : (
              <p className={classes.none}>None yet. “Add agents” creates one if agents need it.</p>
            )
          }
        </Loaded>
      )}
      {revoking && (
        <ConfirmDialog
          title={`Revoke ${revoking.name}`}
          verb="Revoke token"
          isDangerous
          run={() => revokeEnrollmentToken(revoking.id)}
          onClose={() => setRevoking(undefined)}
        >
          {agents(revoking.used)} enrolled with it: they are disconnected at once and cannot come back. This cannot be
          undone.
        </ConfirmDialog>
      )}
    </Section>
  )
}

const List = ({ tokens, onRevoke }: { tokens: EnrollmentToken[]; onRevoke: (token: EnrollmentToken) => void }) => (
  <table className={table.table}>
    <thead>
      <tr>
        <th>Name</th>
        <th>State</th>
        <th className={table.number}>Agents</th>
        <th>Created</th>
        <th>Expires</th>
        <th>
          <span className="unseen">Actions</span>
        </th>
      </tr>
    </thead>
    <tbody>
      {tokens.map((token) => (
        <tr key={token.id}>
          <td>
            <b>{token.name}</b>
          </td>
          <td>{token.state}</td>
          <td className={table.number}>
            {count(token.used)}
            {token.uses && ` of ${count(token.uses)}`}
          </td>
          <td className="quiet">
            <Time at={token.created_at} /> by {token.created_by}
          </td>
          <td className="quiet">
            <Expiry at={token.expires_at} />
          </td>
          <td className={classes.actions}>
            <RoleButton
              needs="admin"
              variant="subtle"
              color="danger"
              aria-label={`Revoke ${token.name}`}
              onClick={() => onRevoke(token)}
            >
              Revoke…
            </RoleButton>
          </td>
        </tr>
      ))}
    </tbody>
  </table>
)
