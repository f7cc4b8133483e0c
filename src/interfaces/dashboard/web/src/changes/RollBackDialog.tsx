import { NativeSelect } from '@mantine/core'
import { useQuery } from '@tanstack/react-query'
import { useState } from 'react'
import { revisionsQuery, rollBackGroup } from '~/api/groups'
import type { Group } from '~/api/types'
import { revisionName } from '~/domain/format'
import dialog from '~/ui/Dialog.module.css'
import { ChangeDialog } from './ChangeDialog'
import { VersionFields } from './VersionFields'

interface Props {
  group: Group
  /** The number of the revision that the dialog proposes. */
  revision?: number
  onClose: () => void
}

const UNDO = 'Before the latest change'

/** Undoes the latest change of a group, or returns to a revision that the operator chooses. */
export function RollBackDialog({ group, revision, onClose }: Props) {
  const [canUndo] = useState(Boolean(group.rollout ?? group.next ?? group.previous))
  const revisions = useQuery(revisionsQuery(group.name)).data
  const [number, setNumber] = useState(revision)
  const own = group.configuration?.name ?? ''
  const [choice, setChoice] = useState({ configuration: own, version: '' })
  const to = choice.version ? `${choice.configuration}@${choice.version}` : undefined
  const undoes = canUndo && choice.configuration === own
  const earlier = revisions
    ?.filter(({ current }) => !current)
    .map(({ number, summary, unavailable, blocked }) => ({
      value: String(number),
      label: `Revision ${number}: ${summary}${blocked ? ' (blocked)' : ''}`,
      disabled: Boolean(unavailable),
    }))
  // A chosen revision may be newer than the one that runs.
  const verb = number ? 'Return' : 'Roll back'
  return (
    <ChangeDialog
      title={revision ? `Return ${group.name} to a revision` : `Roll back ${group.name}`}
      verb={(answer) => (answer?.configuration ? `${verb} to ${revisionName(answer.configuration)}` : verb)}
      change={
        number || to || undoes
          ? rollBackGroup(group.name, { to_version: to, to_revision: number })
          : 'Choose where to return to.'
      }
      goesBack
      onClose={onClose}
    >
      {revisions?.length === 0 ? (
        <div className={dialog.row}>
          <VersionFields {...choice} noVersion={undoes ? UNDO : 'Choose…'} onChange={setChoice} />
        </div>
      ) : (
        <NativeSelect
          size="xs"
          label="Return to"
          description="Rolling back ignores plans and change windows."
          data={[{ value: '', label: canUndo ? UNDO : 'Choose…' }, ...(earlier ?? [])]}
          value={number ?? ''}
          onChange={(event) => setNumber(Number(event.currentTarget.value) || undefined)}
        />
      )}
    </ChangeDialog>
  )
}
