import { Button } from '@mantine/core'
import { useMutation } from '@tanstack/react-query'
import { useState, type ReactNode } from 'react'
import { useRefresh } from '~/api/refresh'
import { ActionButton } from '~/ui/ActionButton'
import { ConfirmNumber, isConfirmed } from '~/ui/ConfirmNumber'
import { Dialog } from '~/ui/Dialog'
import dialog from '~/ui/Dialog.module.css'
import { Failure } from '~/ui/Failure'

interface Props {
  title: string
  /** The label of the button. */
  verb: string
  isDangerous?: boolean
  /** The number of agents that change at once. The user has to type a large one. */
  exposed?: number
  /** The effect of the action. */
  children: ReactNode
  run: () => Promise<unknown>
  onDone?: () => unknown
  onClose: () => void
}

/** Confirms an action. Shows its effect, and the error if it fails. */
export function ConfirmDialog({ title, verb, isDangerous, exposed = 0, children, run, onDone, onClose }: Props) {
  const [typed, setTyped] = useState('')
  const refresh = useRefresh()
  const mutation = useMutation({
    mutationFn: run,
    onSuccess: async () => {
      // Leave the page first, because its resource may no longer exist.
      await onDone?.()
      onClose()
      void refresh()
    },
  })
  return (
    <Dialog onClose={onClose} title={title} size={460}>
      <div className={dialog.dialog}>
        <p>{children}</p>
        <ConfirmNumber size={exposed} typed={typed} onType={setTyped} />
        {mutation.error && <Failure title="Nothing was changed" error={mutation.error} />}
        <div className={dialog.buttons}>
          <Button onClick={onClose}>Cancel</Button>
          <ActionButton
            why={isConfirmed(typed, exposed) ? undefined : 'Type the number of agents.'}
            variant="filled"
            color={isDangerous ? 'danger' : undefined}
            loading={mutation.isPending}
            onClick={() => mutation.mutate()}
          >
            {verb}
          </ActionButton>
        </div>
      </div>
    </Dialog>
  )
}
