/** Makes a change, or requests its approval. Every form that makes a change sends it through this hook. */
import { useMutation, useQueryClient } from '@tanstack/react-query'
import { useNavigate } from '@tanstack/react-router'
import { useState } from 'react'
import { changeRequestQuery } from '~/api/change-requests'
import { isChangeRequest, type ApprovalOptions, type Change, type ChangeOptions } from '~/api/changes'
import { ApiError } from '~/api/client'
import type { Effect } from '~/api/types'
import { CommentField, SkipApproval } from './ApprovalFields'

/**
 * `effect` is that of the dry run. `onMade` runs only if the change was made. If the node answers with a change request,
 * the browser goes to its page.
 */
export function useSend<T extends { effect?: Effect }>(
  effect: Effect | undefined,
  onMade: (answer: T | undefined) => Promise<unknown>,
  onError?: (error: Error) => void,
) {
  const [chosen, choose] = useState<ApprovalOptions>({})
  const client = useQueryClient()
  const navigate = useNavigate()
  const needsApproval = Boolean(effect?.approval?.length)
  const skip_approval = needsApproval ? chosen.skip_approval?.trim() : undefined
  const isRequest = needsApproval && skip_approval === undefined
  const approval = { comment: chosen.comment?.trim() || undefined, skip_approval }
  const mutation = useMutation({
    mutationFn: ({ change, options }: { change: Change<T>; options: ChangeOptions }) =>
      change.send({ ...options, ...approval }),
    onSuccess: (answer) => {
      if (!isChangeRequest(answer)) return onMade(answer)
      client.setQueryData(changeRequestQuery(answer.id).queryKey, answer)
      return navigate({ to: '/rollouts/requests/$id', params: { id: answer.id } })
    },
    onError,
  })
  // A source may have become the owner since the dry run.
  const wasRefused = mutation.error instanceof ApiError && mutation.error.code === 'comment_required'
  const needsComment = Boolean(effect?.needs_comment) || wasRefused
  const lacksComment = needsComment && !approval.comment ? 'Write a comment first.' : undefined
  return {
    mutation,
    /** Whether sending only asks for approval. */
    isRequest,
    /** The label of the button, given its usual one. */
    verbOr: (verb: string) => (isRequest ? 'Request approval' : verb),
    /** A sentence that says what the fields still need. */
    lacks: skip_approval === '' ? 'Give a reason for skipping the approval.' : lacksComment,
    commentField: <CommentField effect={effect} options={chosen} isNeeded={needsComment} onChange={choose} />,
    skipFields: <SkipApproval effect={effect} options={chosen} onChange={choose} />,
  }
}
