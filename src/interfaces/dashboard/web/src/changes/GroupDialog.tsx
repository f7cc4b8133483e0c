import { Button, Checkbox, NativeSelect, NumberInput, Textarea, TextInput } from '@mantine/core'
import { useNavigate } from '@tanstack/react-router'
import { useRef, useState } from 'react'
import { putGroup } from '~/api/groups'
import type { Group, PutGroup } from '~/api/types'
import { APPROVALS } from '~/domain/approval'
import { FLOW_COST, VOLUME_COST } from '~/domain/flow'
import { agents, capitalize, exactDuration, wordsOf } from '~/domain/format'
import { redactVariables, takenText } from '~/domain/group'
import { parsePairs, printPairs } from '~/domain/pairs'
import { SAMPLES_COST } from '~/domain/samples'
import { useIsAtLeast } from '~/session/permission'
import dialog from '~/ui/Dialog.module.css'
import { isName, NameInput } from '~/ui/NameInput'
import { Note } from '~/ui/Note'
import { ChangeDialog } from './ChangeDialog'
import { GroupTeamFields } from './GroupTeamFields'

/** The default of a node. */
const SILENCE_AFTER_SECONDS = 300

/** Creates a group, or changes its members, variables, approval, flow, volume and samples. */
export function GroupDialog({ group, onClose }: { group?: Group; onClose: () => void }) {
  // The request must fail if somebody else changes the group while the dialog is open.
  const [original] = useState(group)
  const originalVariables = printPairs(original?.variables ?? {})
  const [name, setName] = useState(original?.name ?? '')
  const [selector, setSelector] = useState(original?.selector ?? '')
  const [priority, setPriority] = useState(original?.priority ?? 0)
  const [variables, setVariables] = useState(originalVariables)
  const redacted = printPairs(redactVariables(original?.variables ?? {}))
  const [isRedacted, setIsRedacted] = useState(redacted !== originalVariables)
  const variablesField = useRef<HTMLTextAreaElement>(null)
  const [flow, setFlow] = useState(original?.flow ?? 'on')
  const [observed, setObserved] = useState<Observed>({})
  const [addresses, setAddresses] = useState(original?.addresses.join(', ') ?? '')
  const [approval, setApproval] = useState(original?.approval ?? 'none')
  const [silence, setSilence] = useState(original?.silence_after_seconds)
  const [team, setTeam] = useState(original?.team ?? '')
  const [teams, setTeams] = useState<string>()
  const navigate = useNavigate()
  const fields: PutGroup = {
    selector,
    priority,
    flow,
    ...observed,
    // Volume needs flow.
    ...(flow === 'off' && original?.volume === 'on' && { volume: 'off' }),
    approval,
    silence_after_seconds: silence === original?.silence_after_seconds ? undefined : silence,
    addresses: wordsOf(addresses),
    team: team || undefined,
    admitted_teams: team || teams === undefined ? undefined : wordsOf(teams),
    variables: variables === originalVariables ? undefined : parsePairs(variables),
  }
  return (
    <ChangeDialog
      title={original ? `Edit ${name}` : 'New group'}
      verb={original ? 'Save' : 'Create group'}
      change={
        isName(name) && selector.trim()
          ? putGroup({ name }, fields, original?.resource_version ?? 'new')
          : `Enter ${isName(name) ? '' : 'a name and '}a selector to see the effect.`
      }
      openRollout={group?.rollout}
      hasDataGate={original?.flow === 'on' && flow === 'on'}
      onDone={original ? undefined : () => navigate({ to: '/groups/$name', params: { name } })}
      options={() => (
        <>
          <NativeSelect
            label="Approval"
            description={APPROVALS[approval]?.description}
            data={Object.entries(APPROVALS).map(([value, { label }]) => ({ value, label }))}
            value={approval}
            onChange={(event) => setApproval(event.currentTarget.value as Group['approval'])}
          />
          <SilenceField seconds={silence ?? SILENCE_AFTER_SECONDS} onChange={setSilence} />
        </>
      )}
      onClose={onClose}
    >
      {({ preview }) => (
        <>
          {!original && <NameInput example="prod-nodes" value={name} onChange={setName} />}
          <SelectorField value={selector} onChange={setSelector} />
          <div className={dialog.row}>
            <NumberInput
              label="Priority"
              description="The highest matching group wins."
              value={priority}
              allowDecimal={false}
              onChange={(value) => setPriority(Number(value))}
            />
            <TextInput
              label="Addresses"
              description="The hosts by which others send to it."
              placeholder="gateway.internal:4317"
              value={addresses}
              onChange={(event) => setAddresses(event.currentTarget.value)}
              classNames={{ input: dialog.code }}
            />
          </div>
          <GroupTeamFields
            isNew={!original}
            team={team}
            teams={teams ?? original?.admitted_teams?.join(', ') ?? ''}
            onTeam={setTeam}
            onTeams={setTeams}
          />
          <Textarea
            label="Variables"
            description="One key=value per line. Configurations use them as ${ampora:key}. Every operator can read them, so store credentials as secrets."
            rows={2}
            resize="vertical"
            ref={variablesField}
            value={isRedacted ? redacted : variables}
            readOnly={isRedacted}
            onChange={(event) => setVariables(event.currentTarget.value)}
            classNames={{ input: dialog.code }}
          />
          {isRedacted && (
            <Button
              onClick={() => {
                setIsRedacted(false)
                variablesField.current?.focus()
              }}
            >
              Show and edit the values
            </Button>
          )}
          <FlowField
            value={flow}
            stored={original?.flow}
            onChange={(next) => {
              setFlow(next)
              setObserved({ ...observed, volume: undefined })
            }}
          />
          <ObserveFields value={fields} stored={original} onChange={(next) => setObserved({ ...observed, ...next })} />
          {preview && <Membership group={preview} />}
        </>
      )}
    </ChangeDialog>
  )
}

export const SelectorField = ({ value, onChange }: { value: string; onChange: (selector: string) => void }) => (
  <TextInput
    label="Selector"
    description="Such as env=prod, role in (node, gateway). * is every agent."
    value={value}
    onChange={(event) => onChange(event.currentTarget.value)}
    classNames={{ input: dialog.code }}
  />
)

type Flow = Group['flow']

export const FlowField = ({
  value,
  stored,
  onChange,
}: {
  value: Flow
  stored?: Flow
  onChange: (flow: Flow) => void
}) => (
  <Checkbox
    label="Flow: see its data, and stop rollouts that lose data"
    description={stored === 'on' ? 'Turning this off restarts each collector once.' : FLOW_COST}
    checked={value === 'on'}
    onChange={(event) => onChange(event.currentTarget.checked ? 'on' : 'off')}
  />
)

type Observed = Pick<PutGroup, 'volume' | 'samples'>

interface ObserveProps {
  /** The request, which has only the switches that the user has touched. */
  value: PutGroup
  stored?: Group
  onChange: (change: Observed) => void
}

function ObserveFields({ value, stored, onChange }: ObserveProps) {
  const isAdmin = useIsAtLeast('admin')
  const field = (name: keyof Observed, cost: string, lacks?: string) => ({
    description: lacks ?? (stored?.[name] === 'on' ? 'Turning this off restarts the collectors that have it.' : cost),
    disabled: Boolean(lacks),
    checked: (value[name] ?? stored?.[name]) === 'on',
    onChange: (event: { currentTarget: HTMLInputElement }) =>
      onChange({ [name]: event.currentTarget.checked ? 'on' : 'off' }),
  })
  const mayTap = isAdmin || stored?.samples === 'on'
  return (
    <>
      <Checkbox
        label="Volume: count its records by service"
        {...field('volume', VOLUME_COST, value.flow === 'on' ? undefined : 'It needs flow.')}
      />
      <Checkbox
        label="Samples: take real records, and replay changes on them"
        {...field('samples', SAMPLES_COST, mayTap ? undefined : 'Only an administrator can turn this on.')}
      />
    </>
  )
}

/** The members that the group would have, and the node's warnings about it. */
export const Membership = ({ group }: { group: Group }) => (
  <>
    <p>
      The group will have {agents(group.agents)}. {takenText(group)}
    </p>
    {group.warnings?.map((warning) => (
      <Note key={warning} tone="warn" title={capitalize(warning)} />
    ))}
  </>
)

const SilenceField = ({ seconds, onChange }: { seconds: number; onChange: (seconds: number) => void }) => (
  <NativeSelect
    label="Silence is an incident"
    description="A steady source has stopped, or the group has lost all its agents."
    data={[...new Set([60, SILENCE_AFTER_SECONDS, 900, 3_600, 86_400, seconds, 0])].map((one) => ({
      value: String(one),
      label: one ? `After ${exactDuration(one)}` : 'Never',
    }))}
    value={seconds}
    onChange={(event) => onChange(Number(event.currentTarget.value))}
  />
)
