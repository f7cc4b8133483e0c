import { Button, Modal } from '@mantine/core'
import { useMutation, useQueryClient } from '@tanstack/react-query'
import { useEffect } from 'react'
import { changeRollout, rolloutQuery, type RolloutChange } from '~/api/rollouts'
import type { Rollout } from '~/api/types'
import { agents, versionName } from '~/domain/format'
import dialog from '~/ui/Dialog.module.css'
import { Failure } from '~/ui/Failure'

interface Texts {
  title: string
  verb: string
  effect: (rollout: Rollout) => string
}

const sent = ({ counts }: Rollout) => counts.confirmed + counts.failed + counts.unhealthy + counts.silent

const TEXTS: Record<RolloutChange, Texts> = {
  pause: {
    title: 'Pause the rollout',
    verb: 'Pause',
    effect: () => 'No further agent gets the new version. Those that have it keep it.',
  },
  resume: {
    title: 'Resume the rollout',
    verb: 'Resume',
    effect: () => 'The remaining agents get the new version, batch by batch.',
  },
  rollback: {
    title: 'Roll back',
    verb: 'Roll back',
    effect: (rollout) =>
      rollout.from
        ? `About ${agents(sent(rollout))} go back to ${versionName(rollout.from)}: those that are connected now, the others when they connect.`
        : 'There is no earlier version: no further agent gets this one, and those that have it keep it.',
  },
}

/** Confirms a change of a rollout. A pause is urgent and reversible, so its dialog appears only on failure. */
export function ChangeDialog({
  rollout,
  change,
  onClose,
}: {
  rollout: Rollout
  change: RolloutChange
  onClose: () => void
}) {
  const { title, verb, effect } = TEXTS[change]
  const client = useQueryClient()
  const { mutate, isPending, error } = useMutation({
    mutationFn: () => changeRollout(rollout.id, change),
    onSuccess: (changed) => {
      client.setQueryData(rolloutQuery(rollout.id).queryKey, changed)
      void client.invalidateQueries({ queryKey: ['rollouts'] })
      onClose()
    },
  })
  const isUrgent = change === 'pause'
  useEffect(() => {
    if (isUrgent) mutate()
  }, [isUrgent, mutate])
  if (isUrgent && !error) return null
  return (
    <Modal opened onClose={onClose} title={title} size={460}>
      <div className={dialog.dialog}>
        <p>{effect(rollout)}</p>
        {error && <Failure title="Nothing was changed" error={error} />}
        <div className={dialog.buttons}>
          <Button onClick={onClose}>Close</Button>
          <Button
            variant="filled"
            color={change === 'rollback' ? 'danger' : undefined}
            loading={isPending}
            onClick={() => mutate()}
          >
            {verb}
          </Button>
        </div>
      </div>
    </Modal>
  )
}
