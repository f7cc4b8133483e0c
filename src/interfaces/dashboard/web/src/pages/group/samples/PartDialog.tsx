import { Button } from '@mantine/core'
import { useMutation, useQuery } from '@tanstack/react-query'
import { useNavigate } from '@tanstack/react-router'
import { useState } from 'react'
import { configurationsQuery, createConfiguration } from '~/api/configurations'
import { putGroup } from '~/api/groups'
import type { Group, Saving } from '~/api/types'
import { ChangeDialog } from '~/changes/ChangeDialog'
import { sentence } from '~/domain/format'
import { ActionButton } from '~/ui/ActionButton'
import { CodeBlock } from '~/ui/Copy'
import { Dialog } from '~/ui/Dialog'
import dialog from '~/ui/Dialog.module.css'
import { Failure } from '~/ui/Failure'
import { isName, NameInput } from '~/ui/NameInput'

interface Props {
  saving: Saving
  group: Group
  onClose: () => void
}

/** The replay and the declarations cover only the part, so it must take no other change along. */
const pendingChange = ({ next }: Group) =>
  next
    ? 'The last change of the group is still being rolled out, or has failed. The part would take it along.'
    : undefined

/** Shows the part of a saving or a mask, and rolls it out or opens it as a new configuration. */
export function PartDialog({ saving, group, onClose }: Props) {
  // The name will stand in a URL, and the node's name for a message has words of it.
  const [name, setName] = useState(saving.kind === 'message' ? 'drop-message' : saving.name)
  const isTaken = useQuery(configurationsQuery(name)).data?.some((it) => it.name === name)
  const navigate = useNavigate()
  const team = group.team ?? undefined
  const files = [{ name: '', content_type: 'text/yaml', body: saving.part }]
  const save = useMutation({ mutationFn: () => createConfiguration(name, files, `for the group ${group.name}`, team) })
  if (save.isSuccess) return <AddPartDialog {...{ saving, group, name, onClose }} />
  const lacks = isTaken ? 'A configuration has this name.' : isName(name) ? undefined : 'Enter a name.'
  // The part may quote a record, so it stays out of the URL.
  const edit = () =>
    navigate({ to: '/configurations/$name/edit', params: { name }, search: { team }, state: { draft: saving.part } })
  return (
    <Dialog title={saving.kind === 'mask' ? saving.title : 'A part that saves data'} size={680} onClose={onClose}>
      <div className={dialog.dialog}>
        <p>{sentence(saving.summary, [saving.name])}</p>
        <CodeBlock text={saving.part} what="the part" wraps />
        <NameInput example="drop-debug" value={name} onChange={setName} />
        <p>No agent changes until you confirm the rollout.</p>
        {save.error && <Failure title="Not saved" error={save.error} />}
        <div className={dialog.buttons}>
          <Button onClick={onClose}>Cancel</Button>
          <ActionButton why={lacks} onClick={() => void edit()}>
            Open in the editor
          </ActionButton>
          <ActionButton
            variant="filled"
            why={lacks ?? pendingChange(group)}
            loading={save.isPending}
            onClick={() => save.mutate()}
          >
            Save and roll out…
          </ActionButton>
        </div>
      </div>
    </Dialog>
  )
}

/** Adds the saved part to the group, and declares what it does. */
function AddPartDialog({ saving, group, name, onClose }: Props & { name: string }) {
  const parts = [...(group.parts ?? []).filter((part) => part.name !== name), { name }]
  return (
    <ChangeDialog
      title={`Add ${name} to ${group.name}`}
      verb="Roll out"
      change={pendingChange(group) ?? putGroup(group, { parts }, group.resource_version)}
      openRollout={group.rollout}
      hasDataGate={group.flow === 'on'}
      expectedDrop={saving.expected_drop ?? undefined}
      isOneWay={saving.kind === 'mask'}
      onClose={onClose}
    />
  )
}
