import { Textarea } from '@mantine/core'
import { useState } from 'react'
import { decide, type Decision } from '~/api/change-requests'
import type { ChangeRequest } from '~/api/types'
import { COMMENT_MAX } from '~/changes/ApprovalFields'
import { ConfirmDialog } from '~/dialogs/ConfirmDialog'
import { exposedBy } from '~/domain/effect'
import { plural, sentence } from '~/domain/format'
import { RoleButton } from '~/session/RoleButton'
import classes from './ChangeRequestPage.module.css'

function approvalText({ effect: { starts, at_once } }: ChangeRequest) {
  const first = at_once ? ` ${plural(at_once, 'agent gets', 'agents get')} it at once.` : ''
  return `Approving makes the change${starts.length ? ` and starts ${plural(starts.length, 'rollout')}` : ''}.${first}`
}

function dialogOf(decision: Decision, request: ChangeRequest) {
  switch (decision) {
    case 'approve':
      return {
        verb: 'Approve',
        children: `${request.title}. ${approvalText(request)}`,
        exposed: exposedBy(request.effect),
      }
    case 'reject':
      return {
        verb: 'Reject',
        children: `Nothing changes. ${request.requested_by} sees your comment.`,
        isDangerous: true,
      }
    case 'withdraw':
      return { verb: 'Withdraw', children: 'Nothing changes. The same change can then be requested again.' }
  }
}

/** Approves, rejects or withdraws a request, with a comment. */
export function DecisionForm({ request }: { request: ChangeRequest }) {
  const { id, state, cannot_approve, can_withdraw } = request
  const [comment, setComment] = useState('')
  const [decision, setDecision] = useState<Decision>()
  const isOpen = state === 'open'
  const obstacle = cannot_approve ? sentence(cannot_approve) : undefined
  const dialog = decision && dialogOf(decision, request)
  return (
    <div className={classes.decision}>
      <Textarea
        label="Comment"
        placeholder={isOpen ? 'A rejection needs one.' : undefined}
        rows={1}
        resize="vertical"
        maxLength={COMMENT_MAX}
        value={comment}
        onChange={(event) => setComment(event.currentTarget.value)}
      />
      <div className={classes.buttons}>
        {isOpen && <p>{obstacle ?? approvalText(request)}</p>}
        {can_withdraw && (
          <RoleButton needs="operator" onClick={() => setDecision('withdraw')}>
            Withdraw…
          </RoleButton>
        )}
        {isOpen && (
          <>
            <RoleButton
              needs="operator"
              why={comment.trim() ? undefined : 'Write a comment first.'}
              onClick={() => setDecision('reject')}
            >
              Reject…
            </RoleButton>
            <RoleButton needs="operator" variant="filled" why={obstacle} onClick={() => setDecision('approve')}>
              Approve…
            </RoleButton>
          </>
        )}
      </div>
      {dialog && (
        <ConfirmDialog
          {...dialog}
          title={`${dialog.verb} change request ${id}`}
          run={() => decide(id, decision, comment.trim())}
          onDone={() => setComment('')}
          onClose={() => setDecision(undefined)}
        />
      )}
    </div>
  )
}
