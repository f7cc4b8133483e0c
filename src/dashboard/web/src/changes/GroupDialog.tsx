import { NumberInput, Textarea, TextInput } from '@mantine/core'
import { useNavigate } from '@tanstack/react-router'
import { useState } from 'react'
import { putGroup } from '~/api/groups'
import type { Group } from '~/api/types'
import { agents, capitalize } from '~/domain/format'
import { takenText } from '~/domain/group'
import { parsePairs, printPairs } from '~/domain/pairs'
import { isName, NameInput } from '~/ui/NameInput'
import { Note } from '~/ui/Note'
import { ChangeDialog } from './ChangeDialog'
import classes from './GroupDialog.module.css'

/** Creates a group, or changes its members and variables. */
export function GroupDialog({ group, onClose }: { group?: Group; onClose: () => void }) {
  // The request must fail if somebody else changes the group while the dialog is open.
  const [original] = useState(group)
  const originalVariables = printPairs(original?.variables ?? {})
  const [name, setName] = useState(original?.name ?? '')
  const [selector, setSelector] = useState(original?.selector ?? '')
  const [priority, setPriority] = useState(original?.priority ?? 0)
  const [variables, setVariables] = useState(originalVariables)
  const navigate = useNavigate()
  const fields = { selector, priority, variables: variables === originalVariables ? undefined : parsePairs(variables) }
  return (
    <ChangeDialog
      title={original ? `Edit ${name}` : 'New group'}
      verb={original ? 'Save' : 'Create group'}
      change={
        isName(name) && selector.trim()
          ? putGroup(name, fields, original?.revision ?? 'new')
          : `Enter ${isName(name) ? '' : 'a name and '}a selector to see the effect.`
      }
      openRollout={group?.rollout}
      onDone={original ? undefined : () => navigate({ to: '/groups/$name', params: { name } })}
      onClose={onClose}
    >
      {({ preview }) => (
        <>
          {!original && <NameInput example="prod-nodes" value={name} onChange={setName} />}
          <TextInput
            label="Selector"
            description="Such as env=prod, role in (node, gateway). * is every agent."
            value={selector}
            onChange={(event) => setSelector(event.currentTarget.value)}
            classNames={{ input: classes.code }}
          />
          <NumberInput
            label="Priority"
            description="Where several groups match an agent, the highest wins."
            value={priority}
            allowDecimal={false}
            onChange={(value) => setPriority(Number(value))}
          />
          <Textarea
            label="Variables"
            description="One key=value per line. Configurations use them as ${ampora:key}."
            rows={3}
            resize="vertical"
            value={variables}
            onChange={(event) => setVariables(event.currentTarget.value)}
            classNames={{ input: classes.code }}
          />
          {preview && <Membership group={preview} />}
        </>
      )}
    </ChangeDialog>
  )
}

/** The members that the group would have, and the node's warnings about it. */
const Membership = ({ group }: { group: Group }) => (
  <>
    <p>
      The group would have {agents(group.matched)}. {takenText(group)}
    </p>
    {group.warnings?.map((warning) => (
      <Note key={warning} tone="warn" title={capitalize(warning)} />
    ))}
  </>
)
