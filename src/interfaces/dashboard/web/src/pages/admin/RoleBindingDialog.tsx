import { Button, SegmentedControl, Textarea, TextInput } from '@mantine/core'
import { useMutation, useQuery } from '@tanstack/react-query'
import { useState, type FormEvent } from 'react'
import { putRoleBinding } from '~/api/access'
import { useRefresh } from '~/api/refresh'
import { providerQuery } from '~/api/session'
import type { RoleBinding } from '~/api/types'
import { parsePairs, printPairs } from '~/domain/pairs'
import { TeamField } from '~/session/TeamField'
import { Dialog } from '~/ui/Dialog'
import dialog from '~/ui/Dialog.module.css'
import { Failure } from '~/ui/Failure'
import { isName, NameInput } from '~/ui/NameInput'
import { RoleField } from './RoleField'

interface Props {
  /** The binding to edit. */
  binding?: RoleBinding
  takenNames: string[]
  onClose: () => void
}

/** Creates or edits a role binding. */
export function RoleBindingDialog({ binding, takenNames, onClose }: Props) {
  const hasProvider = Boolean(useQuery(providerQuery).data?.issuer)
  const [name, setName] = useState(binding?.name ?? '')
  const [kind, setKind] = useState(binding?.audience ? 'jobs' : 'people')
  const [issuer, setIssuer] = useState(binding?.audience ? binding.issuer : '')
  const [audience, setAudience] = useState(binding?.audience ?? location.origin)
  const [text, setText] = useState(printPairs(binding?.claims ?? {}))
  const [role, setRole] = useState(binding?.role ?? 'viewer')
  const [team, setTeam] = useState(binding?.team ?? '')
  const isForJobs = kind === 'jobs' || !hasProvider
  const claims = parsePairs(text)
  const repeatsClaim = Object.keys(claims).length < text.split('\n').filter((line) => line.trim()).length
  const isTaken = !binding && takenNames.includes(name)
  const refresh = useRefresh()
  const save = useMutation({
    mutationFn: () =>
      putRoleBinding(name, {
        claims,
        role,
        team: team || undefined,
        ...(isForJobs && { issuer: issuer.trim(), audience: audience.trim() }),
      }),
    onSuccess: () => {
      onClose()
      void refresh()
    },
  })
  const submit = (event: FormEvent) => {
    event.preventDefault()
    save.mutate()
  }
  return (
    <Dialog onClose={onClose} title={binding ? `Role binding ${name}` : 'New role binding'} size={500}>
      <form className={dialog.dialog} onSubmit={submit}>
        {!binding && <NameInput value={name} example="pay-ops" isTaken={isTaken} onChange={setName} />}
        <SegmentedControl
          aria-label="For"
          data={[
            { value: 'people', label: 'People who sign in', disabled: !hasProvider },
            { value: 'jobs', label: 'JWTs of CI jobs' },
          ]}
          value={isForJobs ? 'jobs' : 'people'}
          onChange={setKind}
        />
        {!hasProvider && (
          <p className="quiet">
            People can sign in once <code>oidc.issuer</code> is set.
          </p>
        )}
        {isForJobs && (
          <>
            <TextInput
              label="Issuer"
              placeholder="https://gitlab.com"
              value={issuer}
              onChange={(event) => setIssuer(event.currentTarget.value)}
            />
            <TextInput
              label="Audience"
              description="The jobs ask for a JWT with this audience."
              value={audience}
              onChange={(event) => setAudience(event.currentTarget.value)}
            />
          </>
        )}
        <Textarea
          label="Claims"
          description="One name=value per line. A caller must have them all."
          placeholder={isForJobs ? 'project_id=4711' : 'groups=pay-ops'}
          rows={3}
          value={text}
          error={repeatsClaim && 'A claim has one value. Create a binding for each value.'}
          onChange={(event) => setText(event.currentTarget.value)}
        />
        <RoleField value={role} onChange={setRole} />
        <TeamField value={team} none="the whole cluster" onChange={setTeam} />
        {save.error && <Failure title="Nothing was changed" error={save.error} />}
        <div className={dialog.buttons}>
          <Button onClick={onClose}>Cancel</Button>
          <Button
            type="submit"
            variant="filled"
            disabled={!isName(name) || isTaken || repeatsClaim}
            loading={save.isPending}
          >
            Save binding
          </Button>
        </div>
      </form>
    </Dialog>
  )
}
