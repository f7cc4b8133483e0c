import { Button, Input, SegmentedControl, TextInput } from '@mantine/core'
import { useMutation, useQuery } from '@tanstack/react-query'
import { useState, type FormEvent } from 'react'
import { createToken } from '~/api/access'
import { useRefresh } from '~/api/refresh'
import { sessionQuery } from '~/api/session'
import type { Role } from '~/session/permission'
import { TeamField } from '~/session/TeamField'
import { CodeBlock } from '~/ui/Copy'
import { Dialog } from '~/ui/Dialog'
import dialog from '~/ui/Dialog.module.css'
import { Failure } from '~/ui/Failure'
import { RoleField } from './RoleField'

const DAY = 86_400
const LIFETIMES = [
  { value: String(30 * DAY), label: '30 days' },
  { value: String(365 * DAY), label: 'A year' },
  { value: '0', label: 'No end' },
]

export function NewTokenDialog({ onClose }: { onClose: () => void }) {
  const [name, setName] = useState('')
  const person = useQuery(sessionQuery).data?.person
  const [owner, setOwner] = useState(person ?? '')
  const [role, setRole] = useState<Role>('viewer')
  const [team, setTeam] = useState('')
  const [lifetime, setLifetime] = useState(LIFETIMES[0]!.value)
  const refresh = useRefresh()
  const create = useMutation({
    mutationFn: () =>
      createToken({
        name: name.trim(),
        owner: owner.trim() || null,
        role,
        team: team || undefined,
        ttl_seconds: Number(lifetime) || undefined,
      }),
    onSuccess: () => refresh(['tokens']),
  })
  const submit = (event: FormEvent) => {
    event.preventDefault()
    create.mutate()
  }
  if (create.data) {
    return (
      <Dialog onClose={onClose} title={`API token ${name}`} size={500}>
        <div className={dialog.dialog}>
          <p>Copy it now: it is not shown again.</p>
          <CodeBlock text={create.data.token ?? ''} what="token" />
          <div className={dialog.buttons}>
            <Button onClick={onClose}>Close</Button>
          </div>
        </div>
      </Dialog>
    )
  }
  return (
    <Dialog onClose={onClose} title="New API token" size={460}>
      <form className={dialog.dialog} onSubmit={submit}>
        <TextInput
          data-autofocus
          label="Name"
          description="The timeline shows it if the token has no owner."
          value={name}
          onChange={(event) => setName(event.currentTarget.value)}
        />
        <TextInput
          label="Owner"
          description="The token counts as this person. Leave it empty for a program, which cannot approve changes."
          value={owner}
          onChange={(event) => setOwner(event.currentTarget.value)}
        />
        <RoleField value={role} onChange={setRole} />
        <TeamField value={team} none="the whole cluster" onChange={setTeam} />
        <Input.Wrapper label="Lifetime" labelElement="div">
          <SegmentedControl fullWidth aria-label="Lifetime" data={LIFETIMES} value={lifetime} onChange={setLifetime} />
        </Input.Wrapper>
        {create.error && <Failure title="No token was created" error={create.error} />}
        <div className={dialog.buttons}>
          <Button onClick={onClose}>Cancel</Button>
          <Button type="submit" variant="filled" disabled={!name.trim()} loading={create.isPending}>
            Create token
          </Button>
        </div>
      </form>
    </Dialog>
  )
}
