import { Button, Textarea } from '@mantine/core'
import { useMutation } from '@tanstack/react-query'
import { useState, type FormEvent } from 'react'
import { addLabels } from '~/api/agents'
import { isChangeRequest } from '~/api/changes'
import { useRefresh } from '~/api/refresh'
import { agents, count, plural } from '~/domain/format'
import { parsePairs } from '~/domain/pairs'
import { ActionButton } from '~/ui/ActionButton'
import { Dialog } from '~/ui/Dialog'
import dialog from '~/ui/Dialog.module.css'
import { Failure } from '~/ui/Failure'

/** Adds labels to agents, one after the other, and stops at the first that the node refuses. */
export function LabelDialog({ uids, onClose }: { uids: string[]; onClose: () => void }) {
  const [text, setText] = useState('')
  const [done, setDone] = useState({ labelled: 0, requested: 0 })
  const refresh = useRefresh()
  const { mutate, error, isPending, isIdle } = useMutation({
    mutationFn: async () => {
      const counts = { labelled: 0, requested: 0 }
      setDone({ ...counts })
      for (const uid of uids) {
        counts[isChangeRequest(await addLabels(uid, parsePairs(text))) ? 'requested' : 'labelled']++
        setDone({ ...counts })
      }
    },
    onSettled: () => void refresh(),
  })
  const submit = (event: FormEvent) => {
    event.preventDefault()
    if (text.trim() && !isPending) mutate()
  }
  return (
    <Dialog onClose={onClose} title={`Label ${agents(uids.length)}`} size={460}>
      <form className={dialog.dialog} onSubmit={submit}>
        <Textarea
          data-autofocus
          label="Labels to add"
          description="One key=value per line. A label that gives a connected agent another configuration is refused here; set it on the agent’s page, which shows the effect."
          rows={3}
          value={text}
          onChange={(event) => setText(event.currentTarget.value)}
        />
        <p aria-live="polite">
          {!isIdle && `${count(done.labelled)} of ${agents(uids.length)} labelled. `}
          {done.requested > 0 &&
            `${plural(done.requested, 'change request waits', 'change requests wait')} for approval.`}
        </p>
        {error && <Failure title="The other agents were not labelled" error={error} />}
        <div className={dialog.buttons}>
          <Button onClick={onClose}>Close</Button>
          <ActionButton
            type="submit"
            variant="filled"
            why={text.trim() ? undefined : 'Enter a label.'}
            loading={isPending}
          >
            Add labels
          </ActionButton>
        </div>
      </form>
    </Dialog>
  )
}
