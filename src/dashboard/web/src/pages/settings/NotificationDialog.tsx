import { Button, Checkbox, NativeSelect, PasswordInput, SegmentedControl } from '@mantine/core'
import { useMutation, useQuery } from '@tanstack/react-query'
import { useState, type FormEvent } from 'react'
import { groupsQuery } from '~/api/groups'
import { putNotification } from '~/api/notifications'
import { useRefresh } from '~/api/refresh'
import type { Notification } from '~/api/types'
import { kindsOf, patternsOf } from '~/domain/kinds'
import { Dialog } from '~/ui/Dialog'
import dialog from '~/ui/Dialog.module.css'
import { Failure } from '~/ui/Failure'
import { isName, NameInput } from '~/ui/NameInput'
import { selectOf } from '~/ui/select'
import classes from './SettingsPage.module.css'

export const FORMATS = [
  { value: 'slack', label: 'Slack' },
  { value: 'json', label: 'JSON' },
]

interface Props {
  /** The notification to change. Without it, the dialog creates one. */
  stored?: Notification
  takenNames: string[]
  knownKinds: string[]
  onClose: () => void
}

export function NotificationDialog({ stored, takenNames, knownKinds, onClose }: Props) {
  const [name, setName] = useState(stored?.name ?? '')
  const [url, setUrl] = useState('')
  const [secret, setSecret] = useState('')
  const [dropsSecret, setDropsSecret] = useState(false)
  const [format, setFormat] = useState(stored?.format ?? 'slack')
  const [kinds, setKinds] = useState(stored?.kinds ?? ['*'])
  const [group, setGroup] = useState(stored?.group ?? '')
  const groupNames = useQuery(groupsQuery()).data?.map((item) => item.name)
  const refresh = useRefresh()
  const save = useMutation({
    mutationFn: () =>
      putNotification(name, {
        url: url.trim() || undefined,
        signing_secret: dropsSecret ? null : secret.trim() || undefined,
        format,
        kinds,
        group: group || null,
      }),
    onSuccess: async () => {
      await refresh(['notifications'])
      onClose()
    },
  })
  const submit = (event: FormEvent) => {
    event.preventDefault()
    save.mutate()
  }
  const isTaken = !stored && !save.isPending && !save.isSuccess && takenNames.includes(name)
  const isComplete = isName(name) && !isTaken && kinds.length > 0 && (stored || url.trim())
  return (
    <Dialog onClose={onClose} title={stored ? `Notification ${name}` : 'New notification'} size={500}>
      <form className={dialog.dialog} onSubmit={submit}>
        {!stored && <NameInput value={name} example="ops-chat" onChange={setName} />}
        {isTaken && <p role="alert">A notification with this name exists.</p>}
        <SegmentedControl
          aria-label="Format"
          data={FORMATS}
          value={format}
          onChange={(next) => setFormat(next as Notification['format'])}
        />
        <PasswordInput
          label="URL"
          description={stored ? 'Leave it empty to keep the stored one.' : 'It is stored encrypted, and never shown.'}
          autoComplete="off"
          value={url}
          onChange={(event) => setUrl(event.currentTarget.value)}
        />
        <PasswordInput
          label="Signing secret"
          description={
            stored?.signed
              ? 'Leave it empty to keep the stored one.'
              : 'Optional. The output of “openssl rand -base64 32”, which the receiver needs too.'
          }
          autoComplete="off"
          disabled={dropsSecret}
          value={secret}
          onChange={(event) => setSecret(event.currentTarget.value)}
        />
        {stored?.signed && (
          <Checkbox
            label="Stop signing messages"
            checked={dropsSecret}
            onChange={(event) => setDropsSecret(event.currentTarget.checked)}
          />
        )}
        <Checkbox.Group
          label="Kinds"
          value={kindsOf(kinds, knownKinds)}
          onChange={(chosen) => setKinds(patternsOf(chosen, knownKinds))}
        >
          <div className={classes.kinds}>
            {knownKinds.map((kind) => (
              <Checkbox key={kind} value={kind} label={kind} />
            ))}
          </div>
        </Checkbox.Group>
        <NativeSelect
          {...selectOf(group, 'All groups, and nodes', groupNames)}
          size={undefined}
          label="Group"
          onChange={(event) => setGroup(event.currentTarget.value)}
        />
        {save.error && <Failure title="Nothing was changed" error={save.error} />}
        <div className={dialog.buttons}>
          <Button onClick={onClose}>Cancel</Button>
          <Button type="submit" variant="filled" disabled={!isComplete} loading={save.isPending}>
            Save notification
          </Button>
        </div>
      </form>
    </Dialog>
  )
}
