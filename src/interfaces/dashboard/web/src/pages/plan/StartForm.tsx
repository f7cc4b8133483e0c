import { Checkbox } from '@mantine/core'
import { useQueryClient } from '@tanstack/react-query'
import { useNavigate } from '@tanstack/react-router'
import { useState } from 'react'
import { useRefresh } from '~/api/refresh'
import { rolloutQuery, startRollout } from '~/api/rollouts'
import type { NewRollout, Rollout, RolloutPreview } from '~/api/types'
import { ApprovalNote } from '~/changes/ApprovalFields'
import { useSend } from '~/changes/use-send'
import { agents, leading, plannedTime, plural, revisionName } from '~/domain/format'
import { rolloutName } from '~/domain/rollout'
import classes from '~/plan/Plan.module.css'
import { ActionButton } from '~/ui/ActionButton'
import { ConfirmNumber, isConfirmed } from '~/ui/ConfirmNumber'
import { Failure } from '~/ui/Failure'

interface Props {
  request: NewRollout
  preview?: RolloutPreview
  /** The reason why there is no preview. */
  status: string
  /** The rollout that the request replaces. */
  open?: Rollout | null
}

function summaryOf({ from, to, stages, starts_at }: RolloutPreview) {
  const total = stages.reduce((sum, stage) => sum + stage.agents, 0)
  const change = from ? `replaces ${revisionName(from)} on` : 'goes to'
  const start = starts_at ? plannedTime(starts_at) : 'now'
  const name = leading(revisionName(to))
  return `${name} ${change} ${agents(total)} in ${plural(stages.length, 'stage')}, starting ${start}.`
}

/** Sums up a plan, and starts it or requests its approval. */
export function StartForm({ request, preview, status, open }: Props) {
  const [typed, setTyped] = useState('')
  const [replaced, setReplaced] = useState<string>()
  const navigate = useNavigate()
  const client = useQueryClient()
  const refresh = useRefresh()
  const sending = useSend<Rollout | RolloutPreview>(
    preview?.effect,
    (answer) => {
      const rollout = answer as Rollout
      client.setQueryData(rolloutQuery(rollout.id).queryKey, rollout)
      void refresh(['rollouts'])
      return navigate({ to: '/rollouts/$id', params: { id: rollout.id } })
    },
    () => void refresh(['rollouts']),
  )
  const { error, isPending, mutate } = sending.mutation
  // A version that was saved after the preview must not start in its place.
  const start = ({ to: { name, version } }: RolloutPreview) =>
    mutate({ change: startRollout({ ...request, configuration: { name, version } }), options: {} })
  const first = sending.isRequest ? 0 : (preview?.stages[0]?.agents ?? 0)
  const disabledReason = () => {
    if (!preview) return status
    if (open && replaced !== open.id) return 'Confirm that the open rollout ends.'
    return isConfirmed(typed, first) ? sending.lacks : 'Type the number of agents in the first stage.'
  }
  return (
    <>
      {error && <Failure title="Not started" error={error} />}
      {open && (
        <Checkbox
          label={`End the open rollout of ${rolloutName(open)} that ${open.started_by} started`}
          checked={replaced === open.id}
          onChange={(event) => setReplaced(event.currentTarget.checked ? open.id : undefined)}
        />
      )}
      <ApprovalNote effect={preview?.effect} />
      {sending.commentField}
      {sending.skipFields}
      <div className={classes.submit}>
        <p role="status">{preview ? summaryOf(preview) : status}</p>
        <ConfirmNumber size={first} typed={typed} onType={setTyped} />
        <ActionButton
          variant="filled"
          why={disabledReason()}
          loading={isPending}
          onClick={() => preview && start(preview)}
        >
          {sending.verbOr(preview?.starts_at ? 'Schedule rollout' : 'Start rollout')}
        </ActionButton>
      </div>
    </>
  )
}
