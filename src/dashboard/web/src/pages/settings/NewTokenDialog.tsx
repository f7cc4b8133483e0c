import { Button, Modal, Radio, SegmentedControl, TextInput } from '@mantine/core'
import { useMutation } from '@tanstack/react-query'
import { useState, type FormEvent } from 'react'
import { createToken } from '~/api/access'
import { useRefresh } from '~/api/refresh'
import { ROLES, type Role } from '~/session/permission'
import { CodeBlock } from '~/ui/Copy'
import dialog from '~/ui/Dialog.module.css'
import { Failure } from '~/ui/Failure'
import classes from './SettingsPage.module.css'

const DAY = 86_400
const LIFETIMES = [
  { value: String(30 * DAY), label: '30 days' },
  { value: String(365 * DAY), label: 'A year' },
  { value: '0', label: 'No end' },
]

export function NewTokenDialog({ onClose }: { onClose: () => void }) {
  const [name, setName] = useState('')
  const [role, setRole] = useState<Role>('viewer')
  const [lifetime, setLifetime] = useState(LIFETIMES[0]!.value)
  const refresh = useRefresh()
  const create = useMutation({
    mutationFn: () => createToken({ name: name.trim(), role, ttl_seconds: Number(lifetime) || undefined }),
    onSuccess: () => refresh(['tokens']),
  })
  const submit = (event: FormEvent) => {
    event.preventDefault()
    create.mutate()
  }
  if (create.data) {
    return (
      <Modal opened onClose={onClose} title={`API token ${name}`} size={500}>
        <div className={dialog.dialog}>
          <p>Copy it now: it is not shown again.</p>
          <CodeBlock text={create.data.token ?? ''} what="token" />
          <div className={dialog.buttons}>
            <Button onClick={onClose}>Close</Button>
          </div>
        </div>
      </Modal>
    )
  }
  return (
    <Modal opened onClose={onClose} title="New API token" size={460}>
      <form className={dialog.dialog} onSubmit={submit}>
        <TextInput
          data-autofocus
          label="Name"
          description="The person or program that uses it. Activity shows this name."
          value={name}
          onChange={(event) => setName(event.currentTarget.value)}
        />
        <Radio.Group label="Role" value={role} onChange={(next) => setRole(next as Role)}>
          <div className={classes.roles}>
            {Object.entries(ROLES).map(([key, { label, description }]) => (
              <Radio key={key} value={key} label={label} description={description} />
            ))}
          </div>
        </Radio.Group>
        <SegmentedControl aria-label="Lifetime" data={LIFETIMES} value={lifetime} onChange={setLifetime} />
        {create.error && <Failure title="No token was created" error={create.error} />}
        <div className={dialog.buttons}>
          <Button onClick={onClose}>Cancel</Button>
          <Button type="submit" variant="filled" disabled={!name.trim()} loading={create.isPending}>
            Create token
          </Button>
        </div>
      </form>
    </Modal>
  )
}
