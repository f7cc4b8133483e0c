import { Button } from '@mantine/core'
import { useMutation, useQueryClient } from '@tanstack/react-query'
import { useEffect, useState } from 'react'
import { useRefresh } from '~/api/refresh'
import { rolloutQuery, steerRollout, type RolloutCommand } from '~/api/rollouts'
import type { Rollout } from '~/api/types'
import { asksToRestart, isHeld, verdictView } from '~/domain/data-gate'
import { agents, revisionName } from '~/domain/format'
import { canAccept, progressText, stageCoverage, stageName } from '~/domain/rollout'
import { Coded } from '~/ui/Coded'
import { Dialog } from '~/ui/Dialog'
import dialog from '~/ui/Dialog.module.css'
import { Failure } from '~/ui/Failure'
import { Note } from '~/ui/Note'

interface Texts {
  title: string
  verb: string
  effect: (rollout: Rollout) => string
}

function promotionEffect({ stage_index, stages, window, counts }: Rollout) {
  if (!stages.length) return `The current stage ends with ${progressText(counts)}, and the next one starts now.`
  const index = stage_index === null ? 0 : stage_index + 1
  const [current, next] = [stages[index - 1], stages[index]]
  const ends = current
    ? `${stageName(current, index - 1)} ends with ${progressText(current)}.`
    : 'The start time is dropped.'
  if (!next) return `${ends} It is the last stage.`
  const when = window ? 'as soon as the change window allows' : 'now'
  return `${ends} ${stageName(next, index)} opens ${when} for ${stageCoverage(next)}; the group has ${agents(counts.agents)}.`
}

const TEXTS: Record<RolloutCommand, Texts> = {
  pause: {
    title: 'Pause the rollout',
    verb: 'Pause',
    effect: () => 'No further agent gets the new revision. Those that have it keep it.',
  },
  resume: {
    title: 'Resume the rollout',
    verb: 'Resume',
    effect: (rollout) =>
      asksToRestart(rollout)
        ? rollout.reason!
        : 'The plan continues. The gates count from zero, so the failures so far no longer stop it.',
  },
  promote: { title: 'Promote the rollout', verb: 'Promote', effect: promotionEffect },
  cancel: {
    title: 'Cancel the rollout',
    verb: 'Cancel rollout',
    effect: () => 'It has not offered the revision to any agent yet.',
  },
}

const ACCEPTANCE: Texts = {
  title: 'Accept the revision',
  verb: 'Accept',
  effect: ({ reverts }) =>
    'The watch ends, so no agent goes back by itself any more.' +
    (reverts?.kept ? ` The revision is offered again to the ${agents(reverts.kept)} that lost data on it.` : ''),
}

interface Props {
  rollout: Rollout
  command: RolloutCommand
  onClose: () => void
}

/** Confirms a command to a rollout. A pause is urgent and reversible, so its dialog appears only on failure. */
export function SteerDialog({ rollout, command, onClose }: Props) {
  const [seen] = useState(rollout)
  const { title, verb, effect } = command === 'resume' && canAccept(seen) ? ACCEPTANCE : TEXTS[command]
  const client = useQueryClient()
  const refresh = useRefresh()
  const { mutate, isPending, error } = useMutation({
    mutationFn: () => steerRollout(seen, command),
    onSuccess: (changed) => {
      client.setQueryData(rolloutQuery(rollout.id).queryKey, changed)
      void refresh(['rollouts'])
      onClose()
    },
  })
  const isOutdated = command === 'promote' && seen.stage_index !== rollout.stage_index
  const isUrgent = command === 'pause'
  const objection = (command === 'resume' || command === 'promote') && isHeld(rollout) ? rollout.data : undefined
  useEffect(() => {
    if (isUrgent) mutate()
  }, [isUrgent, mutate])
  if (isUrgent && !error) return null
  return (
    <Dialog onClose={onClose} title={title} size={460}>
      <div className={dialog.dialog}>
        {objection && (
          <Note tone={verdictView(objection).tone} title={verdictView(objection).label}>
            <p>
              <Coded text={objection.text} /> If you go on, the remaining agents get {revisionName(rollout.to)} too.{' '}
              {objection.verdict === 'backend'
                ? 'They restart, and drop the data that they have queued.'
                : 'Expect them to lose the same data.'}
            </p>
          </Note>
        )}
        <p>{isOutdated ? 'The next stage has opened in the meantime.' : effect(rollout)}</p>
        {error && <Failure title="Nothing was changed" error={error} />}
        <div className={dialog.buttons}>
          <Button onClick={onClose}>Close</Button>
          <Button
            variant="filled"
            color={objection && 'danger'}
            disabled={isOutdated}
            loading={isPending}
            onClick={() => mutate()}
          >
            {objection ? `${verb} anyway` : verb}
          </Button>
        </div>
      </div>
    </Dialog>
  )
}
