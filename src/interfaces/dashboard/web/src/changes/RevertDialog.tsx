import { useState } from 'react'
import { revertGroup } from '~/api/groups'
import type { Group } from '~/api/types'
import { versionName } from '~/domain/format'
import { openQuarantine } from '~/domain/group'
import dialog from '~/ui/Dialog.module.css'
import { ChangeDialog } from './ChangeDialog'
import { VersionFields } from './VersionFields'

/** Undoes the latest change of a group, or returns to a version that the operator chooses. */
export function RevertDialog({ group, onClose }: { group: Group; onClose: () => void }) {
  const [canUndo] = useState(Boolean(group.rollout ?? group.next ?? group.previous))
  const [quarantined] = useState(openQuarantine(group) && versionName(group.configuration))
  const own = group.configuration?.name ?? ''
  const [choice, setChoice] = useState({ configuration: own, version: '' })
  const to = choice.version ? `${choice.configuration}@${choice.version}` : undefined
  const undoes = canUndo && choice.configuration === own
  return (
    <ChangeDialog
      title={`Revert ${group.name}`}
      verb={(answer) => (answer?.configuration ? `Revert to ${versionName(answer.configuration)}` : 'Revert')}
      change={to || undoes ? revertGroup(group.name, to) : 'Choose a version to see the effect.'}
      isWayBack
      onClose={onClose}
    >
      {quarantined && <p>To give up {quarantined}, revert the group. It then no longer waits for that version.</p>}
      <p>
        {canUndo
          ? 'A revert undoes the latest change, unless you choose a version.'
          : 'The group has no change to undo, so choose the version to return to.'}{' '}
        It ignores plans and change windows.
      </p>
      <div className={dialog.row}>
        <VersionFields {...choice} noVersion={undoes ? 'Before the latest change' : 'Choose…'} onChange={setChoice} />
      </div>
    </ChangeDialog>
  )
}
