import { useState } from 'react'
import { retryGroup } from '~/api/groups'
import type { Group } from '~/api/types'
import { leading, revisionName, sentence } from '~/domain/format'
import { RoleButton } from '~/session/RoleButton'
import { Coded } from '~/ui/Coded'
import { LinkButton } from '~/ui/LinkButton'
import { Note } from '~/ui/Note'
import { Clock } from '~/ui/Time'
import { ChangeDialog } from './ChangeDialog'
import { RollBackDialog } from './RollBackDialog'

/** Explains why a gate has blocked the revision of a group, and offers to edit, retry or roll back. */
export function BlockedNote({ group, block }: { group: Group; block: NonNullable<Group['blocked']> }) {
  const [decision, setDecision] = useState<'retry' | 'back'>()
  const close = () => setDecision(undefined)
  // The block is that of the assigned revision, which may have other names by now.
  const bad = revisionName(group.configuration ?? block)
  const good = group.settled && revisionName(group.settled)
  return (
    <>
      <Note
        tone="warn"
        title={`${leading(bad)} is blocked`}
        actions={
          <>
            <LinkButton to="/configurations/$name/edit" params={{ name: block.name }}>
              Edit {block.name}
            </LinkButton>
            <RoleButton needs="operator" onClick={() => setDecision('retry')}>
              Retry…
            </RoleButton>
            {good && (
              <RoleButton needs="operator" onClick={() => setDecision('back')}>
                Roll back…
              </RoleButton>
            )}
          </>
        }
      >
        <p>
          A gate stopped it at <Clock at={block.since} />.{' '}
          {good ? `The group stays on ${good}.` : 'The group has no earlier revision.'}
        </p>
        <Coded text={sentence(block.reason)} />
      </Note>
      {decision === 'back' && <RollBackDialog group={group} onClose={close} />}
      {decision === 'retry' && (
        <ChangeDialog
          title={`Retry ${group.name} ${bad}`}
          verb="Retry"
          change={retryGroup(group.name)}
          openRollout={group.rollout}
          hasDataGate={group.flow === 'on'}
          onClose={close}
        >
          <p>
            Do this if the cause was outside the configuration and is fixed, or if the revision is meant to drop data.
          </p>
        </ChangeDialog>
      )}
    </>
  )
}
