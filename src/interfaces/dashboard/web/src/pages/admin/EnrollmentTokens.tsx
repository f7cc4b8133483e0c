import { useQuery } from '@tanstack/react-query'
import { useState } from 'react'
import { enrollmentTokensQuery, revokeEnrollmentToken } from '~/api/access'
import type { EnrollmentToken } from '~/api/types'
import { agents, count, exactDuration } from '~/domain/format'
import { ConfirmDialog } from '~/dialogs/ConfirmDialog'
import { RoleButton } from '~/session/RoleButton'
import { useShowsTeams } from '~/session/team'
import { useShellActions } from '~/shell/shell-actions'
import { Loaded } from '~/ui/Loaded'
import { Section } from '~/ui/Section'
import { Table } from '~/ui/Table'
import table from '~/ui/Table.module.css'
import { TeamCell } from '~/ui/TeamCell'
import { Time } from '~/ui/Time'
import { Expiry } from './Expiry'
import { RowButton } from './RowButton'
import classes from './AdminPage.module.css'

/** Lists the tokens with which agents enroll. */
export function EnrollmentTokens() {
  const tokens = useQuery(enrollmentTokensQuery)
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
      <Loaded query={tokens}>
        {(items) =>
          items.length ? (
            <List tokens={items} onRevoke={setRevoking} />
          ) : (
            <p className={classes.none}>None yet. “Add agents” creates one if agents need it.</p>
          )
        }
      </Loaded>
      {revoking && (
        <ConfirmDialog
          title={`Revoke ${revoking.name}`}
          verb="Revoke token"
          isDangerous
          run={() => revokeEnrollmentToken(revoking.id)}
          onClose={() => setRevoking(undefined)}
        >
          {agents(revoking.used)} enrolled with it.{' '}
          {revoking.exchange_only
            ? 'They keep their own credentials.'
            : 'Those that still send it are disconnected at once and cannot come back.'}{' '}
          If it has leaked, use <code>ampora admin enrollment revoke --with-agents</code> instead. This cannot be
          undone.
        </ConfirmDialog>
      )}
    </Section>
  )
}

function List({ tokens, onRevoke }: { tokens: EnrollmentToken[]; onRevoke: (token: EnrollmentToken) => void }) {
  const showsTeams = useShowsTeams(tokens)
  return (
    <Table
      columns={['Name', showsTeams && 'Team', 'State', 'Agents', 'Created', 'Expires']}
      numbers={['Agents']}
      hasActions
    >
      {tokens.map((token) => (
        <tr key={token.id}>
          <td>
            <b>{token.name}</b>
            {token.exchange_only && <span className="quiet"> exchange only</span>}
            {token.forget_after_seconds && (
              <div className="quiet">forgets agents after {exactDuration(token.forget_after_seconds)}</div>
            )}
          </td>
          {showsTeams && <TeamCell team={token.team} />}
          <td>{token.state}</td>
          <td className={table.number}>
            {count(token.used)}
            {token.max_uses && ` of ${count(token.max_uses)}`}
          </td>
          <td className="quiet">
            <Time at={token.created_at} /> by {token.created_by}
          </td>
          <td className="quiet">
            <Expiry at={token.expires_at} />
          </td>
          <td>
            <RowButton verb="Revoke" name={token.name} isDangerous onClick={() => onRevoke(token)} />
          </td>
        </tr>
      ))}
    </Table>
  )
}
