import { Checkbox, NativeSelect } from '@mantine/core'
import { useQuery } from '@tanstack/react-query'
import { useNavigate, type LinkProps } from '@tanstack/react-router'
import { useState, type ReactNode } from 'react'
import { configurationQuery, versionTextQuery } from '~/api/configurations'
import { groupsQuery, putGroup } from '~/api/groups'
import type { Effect, Group, PlanPreset } from '~/api/types'
import { looksLikePart, usesOf, withVersion } from '~/domain/parts'
import { failuresOf } from '~/parts/Failures'
import dialog from '~/ui/Dialog.module.css'
import { LinkButton } from '~/ui/LinkButton'
import { isName, NameInput } from '~/ui/NameInput'
import { selectOf } from '~/ui/select'
import { ChangeDialog } from './ChangeDialog'
import { FlowField, Membership, SelectorField } from './GroupDialog'
import { PlanField } from './PlanField'
import { VersionFields } from './VersionFields'
import classes from './ChangeDialog.module.css'

/** One of the two is given, and the operator chooses the other. */
interface Props {
  source?: { name: string; version: number }
  group?: Group
  onClose: () => void
}

/** The option that creates a group. No group can have this name. */
const NEW = 'a new group'

type NewGroup = Pick<Group, 'name' | 'selector' | 'flow'>

/** Holds the choices of the dialog, and makes a request of them. */
function useChoices({ source, group: given }: Props) {
  const groups = useQuery(groupsQuery()).data
  const [chosen, setChosen] = useState(given?.name)
  const [choice, setChoice] = useState({ configuration: given?.configuration?.name ?? '', version: '' })
  const [preset, setPreset] = useState<PlanPreset>()
  const [addsPart, setAddsPart] = useState<boolean>()
  const [fresh, setFresh] = useState<NewGroup>({ name: source?.name ?? '', selector: '', flow: 'on' })
  const name = source?.name ?? choice.configuration
  const stored = useQuery({ ...configurationQuery(name), enabled: name !== '' }).data
  // The request has a number, so that a version that is saved after the dry run cannot start in its place.
  const version = source?.version ?? (Number(choice.version) || stored?.newest)

  const uses = usesOf(name, groups ?? []).filter(({ part }) => !part?.until)
  // The first choice is kept, so that it cannot move to another group while the dialog is open.
  if (groups && chosen === undefined)
    setChosen(uses.find((use) => use.version !== version)?.group.name ?? (groups.length ? '' : NEW))
  const group = given ?? groups?.find((candidate) => candidate.name === chosen)
  const own = uses.filter((use) => use.group.name === group?.name)
  const canChoose = Boolean(group?.configuration) && !own.length
  const text = useQuery({ ...versionTextQuery(name, version ?? 0), enabled: canChoose && Boolean(version) })
  // A configuration without receivers, or one that other groups have as a part, is rarely complete.
  const seemsPart = uses.some(({ part }) => part) || looksLikePart([{ body: text.data }])
  const isPart = canChoose ? (addsPart ?? seemsPart) : Boolean(own[0]?.part)

  const isTaken = groups?.some((one) => one.name === fresh.name)

  const create = ({ name: groupName, ...fields }: NewGroup) => {
    if (!isName(groupName) || isTaken) return 'Enter a new name for the group.'
    if (!fields.selector.trim()) return 'Enter a selector to see the effect.'
    return putGroup({ name: groupName, team: stored?.team }, { ...fields, configuration: { name, version } }, 'new')
  }
  const change = () => {
    if (chosen === NEW) return create(fresh)
    if (!group) return 'Choose a group, or a new one.'
    if (!version) return 'Choose a configuration to see the effect.'
    if (text.isLoading) return 'Reading the version…'
    if (own.length && own.every((use) => use.version === version))
      return `${group.name} already has ${name}@${version}.`
    // A preset that was chosen for another group must not replace the stages of this one.
    const plan = typeof group.plan === 'object' ? undefined : preset
    if (isPart) return putGroup(group, { parts: withVersion(group.parts, name, version), plan }, group.resource_version)
    return putGroup(group, { configuration: { name, version }, plan }, plan && group.resource_version)
  }
  const failures = failuresOf(stored?.failures, version)
  const setters = { setChosen, setChoice, setPreset, setAddsPart }
  const newGroup = chosen === NEW && { value: fresh, isTaken, onChange: setFresh }
  return {
    groups,
    group,
    chosen,
    choice,
    preset,
    canChoose,
    isPart,
    name,
    version,
    failures,
    change,
    newGroup,
    ...setters,
  }
}

/** Gives a group a version, as its configuration or as a part. */
export function RollOutDialog(props: Props) {
  const { source, onClose } = props
  const { group, name, version, isPart, newGroup, ...form } = useChoices(props)
  const navigate = useNavigate()
  const search = { group: group?.name, configuration: name || undefined, version: version?.toString() }
  const target = source ? (
    <>
      Roll out {name}@{version} to{' '}
      <NativeSelect
        aria-label="Group"
        {...selectOf(form.chosen ?? '', 'Choose…', [...(form.groups ?? []).map((one) => one.name).sort(), NEW])}
        onChange={(event) => form.setChosen(event.currentTarget.value)}
      />
    </>
  ) : (
    `Roll out to ${form.chosen}`
  )
  return (
    <ChangeDialog
      title={(preview) => (
        <Title effect={preview?.effect} isPart={isPart}>
          {target}
        </Title>
      )}
      verb="Roll out"
      change={form.change()}
      failures={form.failures}
      hasDataGate={group?.flow === 'on'}
      openRollout={group?.rollout}
      size={780}
      options={(preview) => (
        <>
          {form.canChoose && (
            <Checkbox
              label={`Add it as a part, and keep ${group?.configuration?.name}`}
              checked={isPart}
              onChange={(event) => form.setAddsPart(event.currentTarget.checked)}
            />
          )}
          {typeof group?.plan === 'string' && !preview?.effect?.starts[0]?.plan_of && (
            <PlanField value={form.preset ?? group.plan} onChange={form.setPreset} />
          )}
          {!isPart && !newGroup && (
            <LinkButton mr="auto" to="/rollouts/new" search={search}>
              Plan stages for this rollout…
            </LinkButton>
          )}
        </>
      )}
      onDone={(answer) => source && navigate(pageAfter(answer, Boolean(newGroup)))}
      onClose={onClose}
    >
      {({ preview }) =>
        source ? (
          newGroup && <NewGroupFields {...newGroup} preview={preview} />
        ) : (
          <div className={dialog.row}>
            <VersionFields {...form.choice} noVersion="Newest" onChange={form.setChoice} />
          </div>
        )
      }
    </ChangeDialog>
  )
}

function pageAfter(group: Group | undefined, isNew: boolean): LinkProps {
  if (group && isNew) return { to: '/groups/$name', params: { name: group.name } }
  return group?.rollout ? { to: '/rollouts/$id', params: { id: group.rollout } } : { to: '/rollouts' }
}

interface NewGroupProps {
  value: NewGroup
  isTaken?: boolean
  preview?: Group
  onChange: (value: NewGroup) => void
}

const NewGroupFields = ({ value, isTaken, preview, onChange }: NewGroupProps) => (
  <>
    <div className={dialog.row}>
      <NameInput
        example="prod-nodes"
        value={value.name}
        isTaken={isTaken}
        onChange={(name) => onChange({ ...value, name })}
      />
      <SelectorField value={value.selector} onChange={(selector) => onChange({ ...value, selector })} />
    </div>
    <FlowField value={value.flow} onChange={(flow) => onChange({ ...value, flow })} />
    {preview?.name === value.name && <Membership group={preview} />}
  </>
)

function Title({ effect, isPart, children }: { effect?: Effect; isPart: boolean; children: ReactNode }) {
  const number = effect?.starts[0]?.to.revision_number
  return (
    <span className={classes.target}>
      {children}{' '}
      <small>
        {[isPart && 'as a part', number && `${isPart ? 'in' : 'as'} revision ${number}`].filter(Boolean).join(', ')}
      </small>
    </span>
  )
}
