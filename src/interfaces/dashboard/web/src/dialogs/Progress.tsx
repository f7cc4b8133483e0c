import { Button } from '@mantine/core'
import { useQuery } from '@tanstack/react-query'
import { dispatchQuery, type DispatchAction } from '~/api/dispatches'
import { agents, count } from '~/domain/format'
import dialog from '~/ui/Dialog.module.css'
import { FleetBar } from '~/ui/FleetBar'
import { Note } from '~/ui/Note'
import { DISPATCH_TEXTS } from './dispatch-texts'

interface Props {
  action: DispatchAction
  id: string
  size: number
  onClose: () => void
}

/** The progress of a restart or a push. It counts only agents that have confirmed. */
export function Progress({ action, id, size, onClose }: Props) {
  const { data, error } = useQuery(dispatchQuery(id))
  const { succeeded = 0, failed = 0, expired = 0, cancelled = 0 } = data?.counts ?? {}
  const lost = failed + expired + cancelled
  const isFinished = data?.state === 'done'
  return (
    <div className={dialog.dialog}>
      <FleetBar
        size="l"
        whole={size}
        shares={[
          { label: 'Done', tone: 'ok', count: succeeded },
          { label: 'Failed', tone: 'bad', count: lost },
        ]}
      />
      <p aria-live="polite">
        {count(succeeded)} of {agents(size)} {DISPATCH_TEXTS[action].past}
        {lost > 0 && `, ${count(lost)} did not`}.
      </p>
      {data?.progress?.stopped === 'unhealthy' && (
        <Note tone="bad" title="The restart was stopped">
          Too many agents did not become healthy again.
        </Note>
      )}
      {error && (
        <Note tone="warn" title="The progress may be out of date">
          {error.message}
        </Note>
      )}
      {!isFinished && <p className="quiet">The dispatch continues if you close this dialog.</p>}
      <div className={dialog.buttons}>
        <Button onClick={onClose}>Close</Button>
      </div>
    </div>
  )
}
