import { Button } from '@mantine/core'
import { useMutation, useQuery } from '@tanstack/react-query'
import { useState } from 'react'
import { disconnectedQuery, forgetAgent } from '~/api/agents'
import { ApiError, isMissing } from '~/api/client'
import type { DispatchTarget } from '~/api/dispatches'
import { useRefresh } from '~/api/refresh'
import { agents, count } from '~/domain/format'
import { ActionButton } from '~/ui/ActionButton'
import { ConfirmNumber, isConfirmed } from '~/ui/ConfirmNumber'
import { Dialog } from '~/ui/Dialog'
import dialog from '~/ui/Dialog.module.css'
import { Failure } from '~/ui/Failure'
import { Loaded } from '~/ui/Loaded'

/** These refusals concern only one agent, so the others are still forgotten. */
const isKept = (error: unknown) => error instanceof ApiError && ['agent_connected', 'rollout_open'].includes(error.code)

interface Props {
  choice: DispatchTarget
  onDone: () => void
  onClose: () => void
}

/** Forgets the disconnected agents of a selection, one after the other. */
export function ForgetDialog({ choice, onDone, onClose }: Props) {
  const found = useQuery(disconnectedQuery(choice))
  const uids = found.data ?? []
  const [typed, setTyped] = useState('')
  const [done, setDone] = useState({ forgotten: 0, kept: 0 })
  const refresh = useRefresh()
  const { mutate, error, isPending, isIdle, isSuccess } = useMutation({
    mutationFn: async () => {
      const counts = { forgotten: 0, kept: 0 }
      for (const uid of uids) {
        const refusal = await forgetAgent(uid).catch((cause: unknown) => cause)
        if (refusal && !isKept(refusal) && !isMissing(refusal)) throw refusal
        counts[isKept(refusal) ? 'kept' : 'forgotten']++
        setDone({ ...counts })
      }
    },
    onSuccess: onDone,
    onSettled: () => void refresh(),
  })
  const unconfirmed = isConfirmed(typed, uids.length) ? undefined : 'Type the number of agents.'
  return (
    <Dialog onClose={onClose} title="Forget agents" size={460}>
      <div className={dialog.dialog}>
        <Loaded query={found} rows={2}>
          {() => (
            <p>
              Only disconnected agents can be forgotten, and the selection has {count(uids.length)}. An agent that
              connects again gets its labels back.
            </p>
          )}
        </Loaded>
        <ConfirmNumber size={uids.length} typed={typed} onType={setTyped} />
        <p aria-live="polite">
          {!isIdle && `${count(done.forgotten)} of ${agents(uids.length)} forgotten. `}
          {done.kept > 0 && 'An agent stays if it has returned, or if an open rollout still counts it.'}
        </p>
        {error && <Failure title="The other agents were not forgotten" error={error} />}
        <div className={dialog.buttons}>
          <Button onClick={onClose}>Close</Button>
          <ActionButton
            variant="filled"
            color="danger"
            why={isSuccess || !uids.length ? 'There is no agent to forget.' : unconfirmed}
            loading={isPending}
            onClick={() => mutate()}
          >
            Forget {agents(uids.length)}
          </ActionButton>
        </div>
      </div>
    </Dialog>
  )
}
