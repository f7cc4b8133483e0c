import { useQuery } from '@tanstack/react-query'
import { useState } from 'react'
import { revokeToken, tokensQuery } from '~/api/access'
import type { Token } from '~/api/types'
import { plural } from '~/domain/format'
import { ConfirmDialog } from '~/dialogs/ConfirmDialog'
import { ROLES, type Role } from '~/session/permission'
import { RoleButton } from '~/session/RoleButton'
import { useShowsTeams } from '~/session/team'
import { Loaded } from '~/ui/Loaded'
import { Section } from '~/ui/Section'
import { Table } from '~/ui/Table'
import { TeamCell } from '~/ui/TeamCell'
import { Time } from '~/ui/Time'
import { Expiry } from './Expiry'
import { NewTokenDialog } from './NewTokenDialog'
import { RowButton } from './RowButton'

/** Lists API tokens. */
export function ApiTokens() {
  const tokens = useQuery(tokensQuery)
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
      <Loaded query={tokens}>{(items) => <List tokens={items} onRevoke={setRevoking} />}</Loaded>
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

function List({ tokens, onRevoke }: { tokens: Token[]; onRevoke: (token: Token) => void }) {
  const showsTeams = useShowsTeams(tokens)
  return (
    <Table columns={['Name', 'Role', showsTeams && 'Team', 'Owner', 'Created', 'Expires', 'Sessions']} hasActions>
      {tokens.map((token) => (
        <tr key={token.id}>
          <td>
            <b>{token.name}</b>
          </td>
          <td>{ROLES[token.role as Role]?.label ?? token.role}</td>
          {showsTeams && <TeamCell team={token.team} />}
          <td className={token.owner ? undefined : 'quiet'}>{token.owner ?? 'None'}</td>
          <td className="quiet">
            <Time at={token.created_at} />
            {token.created_by && ` by ${token.created_by}`}
          </td>
          <td className="quiet">
            <Expiry at={token.expires_at} />
          </td>
          <td className="quiet">{token.browser_sessions || 'None'}</td>
          <td>
            <RowButton verb="Revoke" name={token.name} isDangerous onClick={() => onRevoke(token)} />
          </td>
        </tr>
      ))}
    </Table>
  )
}
