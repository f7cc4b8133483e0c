import { Checkbox } from '@mantine/core'
import { useMutation, useQueryClient } from '@tanstack/react-query'
import { useNavigate } from '@tanstack/react-router'
import { useState } from 'react'
import { useRefresh } from '~/api/refresh'
import { rolloutQuery, startRollout } from '~/api/rollouts'
import type { NewRollout, Rollout, RolloutPreview } from '~/api/types'
import { agents, plannedTime, plural, versionName } from '~/domain/format'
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
  const change = from ? `replaces ${versionName(from)} on` : 'goes to'
  const start = starts_at ? plannedTime(starts_at) : 'now'
  return `${versionName(to)} ${change} ${agents(total)} in ${plural(stages.length, 'stage')}, starting ${start}.`
}

/** Sums up a plan, and starts it. */
export function StartForm({ request, preview, status, open }: Props) {
  const [typed, setTyped] = useState('')
  const [replaced, setReplaced] = useState<string>()
  const navigate = useNavigate()
  const client = useQueryClient()
  const refresh = useRefresh()
  const start = useMutation({
    // A version that was saved after the preview must not start in its place.
    mutationFn: ({ to }: RolloutPreview) =>
      startRollout({ ...request, configuration: { name: to.name, version: to.version } }).send({}) as Promise<Rollout>,
    onSuccess: (rollout) => {
      client.setQueryData(rolloutQuery(rollout.id).queryKey, rollout)
      return navigate({ to: '/rollouts/$id', params: { id: rollout.id } })
    },
    onSettled: () => void refresh(['rollouts']),
  })
  const first = preview?.stages[0]?.agents ?? 0
  const disabledReason = () => {
    if (!preview) return status
    if (open && replaced !== open.id) return 'Confirm that the open rollout ends.'
    return isConfirmed(typed, first) ? undefined : 'Type the number of agents in the first stage.'
  }
  return (
    <>
      {start.error && <Failure title="Not started" error={start.error} />}
      {open && (
        <Checkbox
          label={`End the open rollout of ${versionName(open.to)} that ${open.started_by} started`}
          checked={replaced === open.id}
          onChange={(event) => setReplaced(event.currentTarget.checked ? open.id : undefined)}
        />
      )}
      <div className={classes.submit}>
        <p role="status">{preview ? summaryOf(preview) : status}</p>
        <ConfirmNumber size={first} typed={typed} onType={setTyped} />
        <ActionButton
          variant="filled"
          why={disabledReason()}
          loading={start.isPending}
          onClick={() => preview && start.mutate(preview)}
        >
          {preview?.starts_at ? 'Schedule rollout' : 'Start rollout'}
        </ActionButton>
      </div>
    </>
  )
}
