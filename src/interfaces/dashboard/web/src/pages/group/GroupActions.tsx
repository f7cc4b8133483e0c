import { useQuery } from '@tanstack/react-query'
import { useNavigate } from '@tanstack/react-router'
import { useState } from 'react'
import { configurationQuery } from '~/api/configurations'
import { deleteGroup, putGroup } from '~/api/groups'
import type { Group } from '~/api/types'
import { ChangeDialog } from '~/changes/ChangeDialog'
import { GroupDialog } from '~/changes/GroupDialog'
import { RevertDialog } from '~/changes/RevertDialog'
import { VersionFields } from '~/changes/VersionFields'
import { openQuarantine } from '~/domain/group'
import { RoleButton } from '~/session/RoleButton'
import dialog from '~/ui/Dialog.module.css'
import { LinkButton } from '~/ui/LinkButton'

interface DialogProps {
  group: Group
  onClose: () => void
}

const DIALOGS = { delete: DeleteDialog, revert: RevertDialog, edit: GroupDialog, rollOut: RollOutDialog }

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
      {/* The note about a quarantine has a button of its own. */}
      {group.configuration && !openQuarantine(group) && opener('revert', 'Revert…')}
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

/** Assigns a version, which follows the plan of the group. */
function RollOutDialog({ group, onClose }: DialogProps) {
  const [choice, setChoice] = useState({ configuration: group.configuration?.name ?? '', version: '' })
  const { configuration: name } = choice
  const newest = useQuery({ ...configurationQuery(name), enabled: name !== '' }).data?.newest
  // The request has a number, so that a version that is saved after the dry run cannot start in its place.
  const version = Number(choice.version) || newest
  const change = () => {
    if (!version) return 'Choose a configuration to see the effect.'
    if (group.configuration?.name === name && group.configuration.version === version)
      return `${name}@${version} is already assigned.`
    return putGroup(group, { configuration: { name, version } })
  }
  const search = { group: group.name, configuration: name || undefined, version: choice.version || undefined }
  return (
    <ChangeDialog
      title={`Roll out to ${group.name}`}
      verb={version ? `Roll out ${name}@${version}` : 'Roll out'}
      change={change()}
      hasDataGate={group.telemetry === 'on'}
      openRollout={group.rollout}
      aside={
        <LinkButton mr="auto" to="/rollouts/new" search={search}>
          Plan stages…
        </LinkButton>
      }
      onClose={onClose}
    >
      <div className={dialog.row}>
        <VersionFields {...choice} noVersion="Newest" onChange={setChoice} />
      </div>
    </ChangeDialog>
  )
}
