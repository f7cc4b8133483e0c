import { Checkbox, Textarea, TextInput } from '@mantine/core'
import { useQuery } from '@tanstack/react-query'
import { useState } from 'react'
import { groupsQuery } from '~/api/groups'
import { putSecret } from '~/api/secrets'
import type { Secret } from '~/api/types'
import { ChangeDialog } from '~/changes/ChangeDialog'
import { useTeam } from '~/session/team'
import { TeamField } from '~/session/TeamField'
import { isName, NameInput } from '~/ui/NameInput'
import { Note } from '~/ui/Note'
import classes from './SecretsTab.module.css'

/** The size of the shortest value that a node accepts. */
const VALUE_BYTES_MIN = 8

interface Props {
  secret?: Secret
  /** All secrets. A new secret must not replace one of them. */
  taken: Secret[]
  onClose: () => void
}

/** Creates a secret, or changes its value and hosts. */
export function SecretDialog({ secret, onClose, ...props }: Props) {
  // The new secret itself enters the list before the dialog closes.
  const [taken] = useState(props.taken)
  const originalHosts = secret?.hosts.join(', ') ?? ''
  const [name, setName] = useState(secret?.name ?? '')
  const [team, setTeam] = useState(useTeam() ?? secret?.team ?? '')
  const [value, setValue] = useState('')
  const [hosts, setHosts] = useState(originalHosts)
  const [revokesOld, setRevokesOld] = useState(false)
  const groups = useQuery({ ...groupsQuery(), enabled: Boolean(secret) }).data ?? []
  const users = groups.filter((group) => secret?.used_by.some((user) => user.group === group.name))
  const change = () => {
    if (!secret && taken.some((other) => other.name === name && (other.team ?? '') === team))
      return `${name} already exists.`
    if (!secret && !(isName(name) && value)) return `Enter ${isName(name) ? '' : 'a name and '}a value.`
    if (!value && hosts === originalHosts && !revokesOld) return 'Enter a value or change the hosts to see the effect.'
    if (value && new Blob([value]).size < VALUE_BYTES_MIN) return `A value has at least ${VALUE_BYTES_MIN} bytes.`
    return putSecret(name, {
      value: value || undefined,
      hosts: hosts === originalHosts ? undefined : hosts.split(/[\s,]+/).filter(Boolean),
      revoke_old: revokesOld,
      team: team || undefined,
    })
  }
  return (
    <ChangeDialog
      title={secret ? `Change ${name}` : 'New secret'}
      verb={secret ? (preview) => (preview?.effect?.starts.length ? 'Save and roll out' : 'Save') : 'Create secret'}
      change={change()}
      isDangerous={revokesOld}
      openRollout={users.flatMap(({ rollout }) => rollout ?? []).join()}
      onClose={onClose}
    >
      {!secret && <NameInput example="vendor-key" value={name} onChange={setName} />}
      {!secret && <TeamField value={team} none="for groups without a team" onChange={setTeam} />}
      <ValueField name={isName(name) ? name : 'NAME'} isNew={!secret} value={value} onChange={setValue} />
      <TextInput
        label="Hosts"
        description={`Only components that send to these hosts with verified TLS may hold it.${
          secret ? ' A further host needs the value again.' : ''
        }`}
        placeholder="any host"
        value={hosts}
        onChange={(event) => setHosts(event.currentTarget.value)}
        classNames={{ input: classes.code }}
      />
      {secret && (
        <Checkbox
          label="Revoke the old values"
          description="Use this after a leak. No rollback brings them back, so an agent that fails has nothing to return to."
          checked={revokesOld}
          onChange={(event) => setRevokesOld(event.currentTarget.checked)}
        />
      )}
    </ChangeDialog>
  )
}

interface ValueProps {
  name: string
  isNew: boolean
  value: string
  onChange: (value: string) => void
}

/** The text is masked, so the field points out white space that came along with it. */
const ValueField = ({ name, isNew, value, onChange }: ValueProps) => (
  <>
    <Textarea
      data-autofocus={!isNew || undefined}
      label={isNew ? 'Value' : 'New value'}
      description={
        isNew ? `Configurations use it as \${ampora:secret.${name}}.` : 'Leave it empty to keep the current value.'
      }
      rows={2}
      resize="vertical"
      autoComplete="off"
      autoCapitalize="off"
      spellCheck={false}
      value={value}
      onChange={(event) => onChange(event.currentTarget.value)}
      classNames={{ input: classes.value }}
    />
    {value !== value.trim() && (
      <Note tone="warn" title="The value starts or ends with a space or a line break">
        Agents get it exactly as given.
      </Note>
    )}
  </>
)
