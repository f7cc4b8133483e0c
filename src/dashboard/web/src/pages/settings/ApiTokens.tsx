import { useQuery } from '@tanstack/react-query'
import { useState } from 'react'
import { revokeToken, tokensQuery } from '~/api/access'
import type { Token } from '~/api/types'
import { plural } from '~/domain/format'
import { ConfirmDialog } from '~/dialogs/ConfirmDialog'
import { ROLES, useIsAtLeast, type Role } from '~/session/permission'
import { RoleButton } from '~/session/RoleButton'
import { Loaded } from '~/ui/Loaded'
import { Section } from '~/ui/Section'
import table from '~/ui/Table.module.css'
import { Time } from '~/ui/Time'
import { Expiry } from './Expiry'
import { NewTokenDialog } from './NewTokenDialog'
import classes from './SettingsPage.module.css'

/** Lists API tokens. Only administrators see them. */
export function ApiTokens() {
  const isAdmin = useIsAtLeast('admin')
  const tokens = useQuery({ ...tokensQuery, enabled: isAdmin })
  const [creating, setCreating] = useState(false)
  const [revoking, setRevoking] = useState<Token>()
  return (
    <Section
      title="API tokens"
      aside={
        <RoleButton needs="admin" onClick={() => setCreating(true)}>
          New token
        </RoleButton>
      }
    >
      {isAdmin ? (
        <Loaded query={tokens}>{(items) => <List tokens={items} onRevoke={setRevoking} />}</Loaded>
      ) : (
        <p className={classes.none}>Only administrators see and change them.</p>
      )}
      {creating && <NewTokenDialog onClose={() => setCreating(false)} />}
      {revoking && (
        <ConfirmDialog
          title={`Revoke ${revoking.name}`}
          verb="Revoke token"
          isDangerous
          run={() => revokeToken(revoking.id)}
          onClose={() => setRevoking(undefined)}
        >
          Requests with it are refused from now on.{' '}
          {revoking.browser_sessions ? `${plural(revoking.browser_sessions, 'browser')} signed in with it too. ` : ''}
          This cannot be undone.
        </ConfirmDialog>
      )}
    </Section>
  )
}

const List = ({ tokens, onRevoke }: { tokens: Token[]; onRevoke: (token: Token) => void }) => (
  <table className={table.table}>
    <thead>
      <tr>
        <th>Name</th>
        <th>Role</th>
        <th>Owner</th>
        <th>Created</th>
        <th>Expires</th>
        <th>Browser sessions</th>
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
          <td>{ROLES[token.role as Role]?.label ?? token.role}</td>
          <td className={token.owner ? undefined : 'quiet'}>{token.owner ?? 'None'}</td>
          <td className="quiet">
            <Time at={token.created_at} />
            {token.created_by && ` by ${token.created_by}`}
          </td>
          <td className="quiet">
            <Expiry at={token.expires_at} />
          </td>
          <td className="quiet">{token.browser_sessions || 'None'}</td>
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
