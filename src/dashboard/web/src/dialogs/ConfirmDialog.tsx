import { Button } from '@mantine/core'
import { useMutation } from '@tanstack/react-query'
import type { ReactNode } from 'react'
import { useRefresh } from '~/api/refresh'
import { Dialog } from '~/ui/Dialog'
import dialog from '~/ui/Dialog.module.css'
import { Failure } from '~/ui/Failure'

interface Props {
  title: string
  /** The label of the button. */
  verb: string
  isDangerous?: boolean
  /** The effect of the action. */
  children: ReactNode
  run: () => Promise<unknown>
  onDone?: () => unknown
  onClose: () => void
}

/** Confirms an action. Shows its effect, and the error if it fails. */
export function ConfirmDialog({ title, verb, isDangerous, children, run, onDone, onClose }: Props) {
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
        {mutation.error && <Failure title="Nothing was changed" error={mutation.error} />}
        <div className={dialog.buttons}>
          <Button onClick={onClose}>Cancel</Button>
          <Button
            variant="filled"
            color={isDangerous ? 'danger' : undefined}
            loading={mutation.isPending}
            onClick={() => mutation.mutate()}
          >
            {verb}
          </Button>
        </div>
      </div>
    </Dialog>
  )
}
