import { useNavigate } from '@tanstack/react-router'
import { useState } from 'react'
import { deleteGroup } from '~/api/groups'
import type { Group } from '~/api/types'
import { ChangeDialog } from '~/changes/ChangeDialog'
import { GroupDialog } from '~/changes/GroupDialog'
import { RollBackDialog } from '~/changes/RollBackDialog'
import { RollOutDialog } from '~/changes/RollOutDialog'
import { blockOf } from '~/domain/group'
import { RoleButton } from '~/session/RoleButton'

interface DialogProps {
  group: Group
  onClose: () => void
}

const DIALOGS = { delete: DeleteDialog, rollBack: RollBackDialog, edit: GroupDialog, rollOut: RollOutDialog }

export function GroupActions({ group }: { group: Group }) {
  const [opened, setOpened] = useState<keyof typeof DIALOGS>()
  const Dialog = opened && DIALOGS[opened]
  const opener = (name: keyof typeof DIALOGS, label: string) => (
    <RoleButton needs="operator" variant={name === 'rollOut' ? 'filled' : undefined} onClick={() => setOpened(name)}>
      {label}
    </RoleButton>
  )
  return (
    <>
      {opener('delete', 'Delete…')}
      {/* The note about a blocked revision has a button of its own. */}
      {group.configuration && !blockOf(group) && opener('rollBack', 'Roll back…')}
      {opener('edit', 'Edit…')}
      {opener('rollOut', 'Roll out…')}
      {Dialog && <Dialog group={group} onClose={() => setOpened(undefined)} />}
    </>
  )
}

function DeleteDialog({ group: { name, rollout }, onClose }: DialogProps) {
  const navigate = useNavigate()
  return (
    <ChangeDialog
      title={`Delete ${name}`}
      verb="Delete group"
      change={deleteGroup(name)}
      isDangerous
      openRollout={rollout}
      onDone={() => navigate({ to: '/groups' })}
      onClose={onClose}
    />
  )
}
