import { Button, Checkbox, NativeSelect, PasswordInput, SegmentedControl } from '@mantine/core'
import { useMutation, useQuery } from '@tanstack/react-query'
import { useState, type FormEvent } from 'react'
import { groupsQuery } from '~/api/groups'
import { putNotification } from '~/api/notifications'
import { useRefresh } from '~/api/refresh'
import type { Notification } from '~/api/types'
import { kindsOf, patternsOf } from '~/domain/kinds'
import { TeamField } from '~/session/TeamField'
import { CodeBlock } from '~/ui/Copy'
import { Dialog } from '~/ui/Dialog'
import dialog from '~/ui/Dialog.module.css'
import { Failure } from '~/ui/Failure'
import { isName, NameInput } from '~/ui/NameInput'
import { selectOf } from '~/ui/select'
import classes from './AdminPage.module.css'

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

/** Returns a signing secret that the node has just generated. Slack verifies no signatures. */
const secretOf = ({ format, signing_secret }: Notification) => (format === 'json' ? signing_secret : undefined)

export function NotificationDialog({ stored, takenNames, knownKinds, onClose }: Props) {
  const [name, setName] = useState(stored?.name ?? '')
  const [url, setUrl] = useState('')
  const [renewsSecret, setRenewsSecret] = useState(false)
  const [format, setFormat] = useState(stored?.format ?? 'slack')
  const [kinds, setKinds] = useState(stored?.kinds ?? ['*'])
  const [group, setGroup] = useState(stored?.group ?? '')
  const [team, setTeam] = useState(stored?.team ?? '')
  const groups = useQuery(groupsQuery()).data?.filter((item) => !team || item.team === team)
  const refresh = useRefresh()
  const save = useMutation({
    mutationFn: () =>
      putNotification(name, {
        url: url.trim() || undefined,
        signing_secret: renewsSecret && format === 'json' ? null : undefined,
        format,
        kinds,
        group: group || null,
        team: team || undefined,
      }),
    onSuccess: async (saved) => {
      await refresh(['notifications'])
      if (!secretOf(saved)) onClose()
    },
    gcTime: 0,
  })
  const submit = (event: FormEvent) => {
    event.preventDefault()
    save.mutate()
  }
  const secret = save.data && secretOf(save.data)
  if (secret) {
    return (
      <Dialog onClose={onClose} title={`Signing secret of ${name}`} size={500}>
        <div className={dialog.dialog}>
          <p>The receiver verifies messages with it. Copy it now: it is not shown again.</p>
          <CodeBlock text={secret} what="signing secret" />
          <div className={dialog.buttons}>
            <Button onClick={onClose}>Close</Button>
          </div>
        </div>
      </Dialog>
    )
  }
  const isTaken = !stored && !save.isPending && !save.isSuccess && takenNames.includes(name)
  const isComplete = isName(name) && !isTaken && kinds.length > 0 && (stored || url.trim())
  return (
    <Dialog onClose={onClose} title={stored ? `Notification ${name}` : 'New notification'} size={500}>
      <form className={dialog.dialog} onSubmit={submit}>
        {!stored && <NameInput value={name} example="ops-chat" isTaken={isTaken} onChange={setName} />}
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
        {stored && format === 'json' && (
          <Checkbox
            label="Replace the signing secret"
            description="The receiver refuses messages until it has the new one."
            checked={renewsSecret}
            onChange={(event) => setRenewsSecret(event.currentTarget.checked)}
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
        {!stored && <TeamField value={team} none="the whole cluster" onChange={setTeam} />}
        <NativeSelect
          {...selectOf(
            group,
            team ? 'All groups of the team' : 'All groups, and nodes',
            groups?.map((item) => item.name),
          )}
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
