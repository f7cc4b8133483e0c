import { useDisclosure } from '@mantine/hooks'
import { resetCredential, revokeAgent } from '~/api/agents'
import type { Agent, AgentCredential } from '~/api/types'
import { ConfirmDialog } from '~/dialogs/ConfirmDialog'
import { CREDENTIAL_KINDS, CREDENTIAL_STATES } from '~/domain/credential'
import { RoleButton } from '~/session/RoleButton'
import { Status } from '~/ui/Status'
import { TimeLeft } from '~/ui/Time'

/** Shows the kind of a credential, its origin, and its end or anything unusual about it. */
export function CredentialSummary({ credential }: { credential: AgentCredential }) {
  const { kind, state, expires_at, enrollment_rule } = credential
  const status = CREDENTIAL_STATES[state]
  return (
    <>
      <span>{CREDENTIAL_KINDS[kind]}</span>
      {enrollment_rule && <span className="quiet">by rule {enrollment_rule}</span>}
      {status && <Status view={status} />}
      {!status && expires_at && (
        <span className="quiet">
          expires in <TimeLeft until={expires_at} />
        </span>
      )}
    </>
  )
}

/** Revokes an agent, or lets a revoked one enroll again. */
export function RevokeButton({ agent, credential }: { agent: Agent; credential: AgentCredential }) {
  const [isOpen, dialog] = useDisclosure(false)
  const isRevoked = credential.state === 'revoked'
  return (
    <>
      <RoleButton needs="operator" onClick={dialog.open}>
        {isRevoked ? 'Allow again…' : 'Revoke…'}
      </RoleButton>
      {isOpen && !isRevoked && (
        <ConfirmDialog
          title={`Revoke ${agent.name}`}
          verb="Revoke agent"
          isDangerous
          run={() => revokeAgent(agent.instance_uid)}
          onClose={dialog.close}
        >
          It is disconnected at once, and refused from now on. Its collector keeps running the configuration that it
          has.
          {credential.kind === 'token' && ' The host can still connect as a new agent until its token is revoked.'}
        </ConfirmDialog>
      )}
      {isOpen && isRevoked && (
        <ConfirmDialog
          title={`Allow ${agent.name} again`}
          verb="Allow agent"
          run={() => resetCredential(agent.instance_uid)}
          onClose={dialog.close}
        >
          {['secret', 'certificate'].includes(credential.kind)
            ? 'Its old credential stays void. Enroll the host again with --rotate, and it keeps its UID.'
            : 'It can connect again at once, with the token or certificate that it has.'}
        </ConfirmDialog>
      )}
    </>
  )
}
