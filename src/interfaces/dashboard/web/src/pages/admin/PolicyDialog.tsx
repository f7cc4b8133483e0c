import { Button, NativeSelect, Textarea, TextInput } from '@mantine/core'
import { useDebouncedValue } from '@mantine/hooks'
import { useMutation, useQuery } from '@tanstack/react-query'
import { useState, type FormEvent } from 'react'
import { ApiError } from '~/api/client'
import { policiesQuery, policyTrialQuery, putPolicy } from '~/api/policies'
import { useRefresh } from '~/api/refresh'
import type { LibraryPolicy, NewPolicy, Policy, Violation } from '~/api/types'
import { Violations } from '~/changes/Violations'
import { plural, wordsOf } from '~/domain/format'
import { MODES, mistakeInAllowed, withAllowed } from '~/domain/policies'
import { TeamField } from '~/session/TeamField'
import { ActionButton } from '~/ui/ActionButton'
import { Dialog } from '~/ui/Dialog'
import dialog from '~/ui/Dialog.module.css'
import { Failure } from '~/ui/Failure'
import { isName, NameInput } from '~/ui/NameInput'
import classes from './AdminPage.module.css'

const TRIAL_AFTER_MS = 350
const CODE = { classNames: { input: dialog.code }, spellCheck: false }

/** With neither `stored` nor `template`, the dialog creates a policy from nothing. */
interface Props {
  stored?: Policy
  /** A policy of the library that needs a list. */
  template?: LibraryPolicy
  onClose: () => void
}

/** Holds the fields, and tries the policy on every group when the user stops typing. */
function useDraft({ stored, template }: Props) {
  const first = stored ?? template
  const [draft, setDraft] = useState({
    name: first?.name ?? '',
    message: first?.message ?? '',
    mode: first?.mode ?? 'deny',
    expression: stored?.expression ?? '',
    groups: stored?.groups ?? '',
    team: stored?.team ?? '',
    allowed: '',
  })
  const field = (key: keyof typeof draft) => ({
    value: draft[key],
    onChange: (input: string | { currentTarget: { value: string } }) =>
      setDraft({ ...draft, [key]: typeof input === 'string' ? input : input.currentTarget.value }),
  })
  const { name, message, mode, groups, team } = draft
  const expression = template ? withAllowed(template.expression, wordsOf(draft.allowed)) : draft.expression
  const body: NewPolicy = { expression, message, mode, groups: groups.trim() || undefined, team: team || undefined }
  const isTaken = useQuery(policiesQuery()).data?.some((it) => !stored && it.name === name)
  const lacks = Object.entries({
    'a new name': isName(name) && !isTaken,
    'a message': message.trim(),
    'an expression': expression.trim(),
    'the list': !template || wordsOf(draft.allowed).length,
  }).find(([, isGiven]) => !isGiven)?.[0]
  const [settled] = useDebouncedValue(draft, TRIAL_AFTER_MS)
  const trial = useQuery({ ...policyTrialQuery(name, body), enabled: !lacks && settled === draft })
  return { name, body, field, isTaken, trial, lacks: lacks && `Enter ${lacks} to try the policy on every group.` }
}

export function PolicyDialog(props: Props) {
  const { stored, template, onClose } = props
  const { name, body, field, isTaken, trial, lacks } = useDraft(props)
  const refresh = useRefresh()
  const save = useMutation({
    mutationFn: () => putPolicy(name, body),
    onSuccess: () => {
      onClose()
      void refresh(['policies'])
    },
  })
  const mistake = trial.error instanceof ApiError ? trial.error.details?.find(({ line }) => line) : undefined
  const errorAt = (pointer: string) =>
    mistake?.pointer === pointer && `Line ${mistake.line}, column ${mistake.column}: ${mistake.detail}`
  const isTrying = !lacks && (trial.isPending || trial.isPlaceholderData)
  const listMistake = template && mistakeInAllowed(template.name, wordsOf(field('allowed').value))
  const status = lacks ?? (mistake || listMistake ? 'Correct the marked field.' : undefined)
  const why = status ?? (isTrying ? 'The policy is being tried.' : undefined)
  const submit = (event: FormEvent) => {
    event.preventDefault()
    if (!why && !save.isPending) save.mutate()
  }
  return (
    <Dialog onClose={onClose} title={stored ? `Policy ${name}` : 'New policy'} size={680}>
      <form className={dialog.dialog} onSubmit={submit}>
        {!stored && <NameInput {...field('name')} example="verified-tls" isTaken={isTaken} />}
        <TextInput {...field('message')} label="Message" maxLength={512} error={errorAt('/message')} />
        <Textarea
          {...CODE}
          {...field(template ? 'allowed' : 'expression')}
          label={template ? 'Allowed' : 'Expression'}
          description={
            template
              ? `A list of ${template.allowed}.`
              : 'A condition in CEL that must be true. It sees group, config, components and change.'
          }
          rows={3}
          resize="vertical"
          error={listMistake ?? errorAt('/expression')}
        />
        <div className={dialog.row}>
          <NativeSelect
            {...field('mode')}
            label="Mode"
            description={MODES[body.mode].description}
            data={Object.entries(MODES).map(([value, { label }]) => ({ value, label }))}
          />
          <TextInput
            {...CODE}
            {...field('groups')}
            label="Groups (optional)"
            description="A condition in CEL that selects groups."
            placeholder='group.name.startsWith("prod")'
            error={errorAt('/groups')}
          />
        </div>
        {!stored && <TeamField {...field('team')} none="the groups of all teams" />}
        <div className={classes.trial} role="status" aria-busy={isTrying}>
          {status ?? <Trial violations={trial.data?.violations} error={trial.error} />}
        </div>
        {save.error && <Failure title="Nothing was changed" error={save.error} />}
        <div className={dialog.buttons}>
          <Button onClick={onClose}>Cancel</Button>
          <ActionButton type="submit" variant="filled" why={why} loading={save.isPending}>
            Save policy
          </ActionButton>
        </div>
      </form>
    </Dialog>
  )
}

function Trial({ violations, error }: { violations?: Violation[]; error: Error | null }) {
  if (error) return <Failure title="The policy could not be tried" error={error} />
  if (!violations) return 'Trying the policy…'
  if (!violations.length) return 'No group breaks this policy.'
  return (
    <>
      {plural(violations.length, 'group breaks', 'groups break')} this policy. Saving it changes no agent.
      <Violations items={violations} of="policy" />
    </>
  )
}
