/** The lead and the actions of a group's page while it shows a sample. */
import { useState } from 'react'
import { deleteSample, exportSample } from '~/api/samples'
import type { Group } from '~/api/types'
import { ConfirmDialog } from '~/dialogs/ConfirmDialog'
import { ITEMS } from '~/domain/flow'
import { agents, count } from '~/domain/format'
import { isReadable, sampleView } from '~/domain/samples'
import { RoleButton } from '~/session/RoleButton'
import { download } from '~/ui/download'
import { Status } from '~/ui/Status'
import { Clock, TimeLeft } from '~/ui/Time'
import classes from '../GroupPage.module.css'
import { TakeDialog } from './TakeDialog'
import { useView } from './view'

export function SampleLead({ group }: { group: Group }) {
  const { sample } = useView(group)
  if (!sample) return 'A sample has real records, on which a change can be replayed.'
  return (
    <div className={classes.lead}>
      <Status strong view={sampleView(sample)} />
      <span>
        {sample.state !== 'lost' && `${count(sample.records)} `}
        {ITEMS[sample.signal]} from {agents(sample.agents.length)}, taken <Clock at={sample.taken_at} /> by{' '}
        {sample.taken_by}
      </span>
      <span className="quiet">
        deleted in <TimeLeft until={sample.expires_at} />
      </span>
    </div>
  )
}

export function SampleActions({ group }: { group: Group }) {
  const { sample, go } = useView(group)
  // A dialog keeps its sample, even if somebody takes a newer one.
  const [{ dialog, id = '' }, setOpened] = useState<{ dialog?: 'delete' | 'save' | 'take'; id?: string }>({})
  const opens = (name: typeof dialog) => () => setOpened({ dialog: name, id: sample?.id })
  const onClose = () => setOpened({})
  const file = `${group.name}-${id}.jsonl`
  return (
    <>
      {sample && (
        <>
          <RoleButton needs="operator" onClick={opens('delete')}>
            Delete sample…
          </RoleButton>
          <RoleButton
            needs="operator"
            why={isReadable(sample) ? undefined : 'Only a closed sample with records can be saved.'}
            onClick={opens('save')}
          >
            Save as a test…
          </RoleButton>
        </>
      )}
      {group.samples === 'on' && (
        <RoleButton needs="operator" variant="filled" onClick={opens('take')}>
          {sample ? 'Take a new sample…' : 'Take a sample…'}
        </RoleButton>
      )}
      {dialog === 'take' && <TakeDialog group={group} onTaken={(taken) => go({ sample: taken })} onClose={onClose} />}
      {dialog === 'save' && (
        <ConfirmDialog
          title="Save as a test"
          verb="Download"
          run={async () => download(file, [await exportSample(id)], 'application/jsonl')}
          onClose={onClose}
        >
          Put <code>{file}</code> into the folder <code>tests</code> beside your configurations, where{' '}
          <code>ampora configs test</code> replays it. Made-up values replace only the personal data and secrets that
          Ampora recognizes, so read the file before you share it.
        </ConfirmDialog>
      )}
      {dialog === 'delete' && (
        <ConfirmDialog
          title="Delete the sample"
          verb="Delete"
          isDangerous
          run={() => deleteSample(id)}
          onDone={() => go({})}
          onClose={onClose}
        >
          The node forgets its records, and closes its taps if they are open.
        </ConfirmDialog>
      )}
    </>
  )
}
