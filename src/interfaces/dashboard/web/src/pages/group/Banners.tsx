import { useDisclosure } from '@mantine/hooks'
import { useInfiniteQuery, useQuery } from '@tanstack/react-query'
import { changeRequestsQuery } from '~/api/change-requests'
import { policiesQuery } from '~/api/policies'
import { rolloutQuery, startRollout } from '~/api/rollouts'
import { SCOPE } from '~/api/scope'
import type { Group, Incident, Rollout } from '~/api/types'
import { BlockedNote } from '~/changes/BlockedNote'
import { ChangeDialog } from '~/changes/ChangeDialog'
import { Violations } from '~/changes/Violations'
import { capitalize, leading, plural, revisionName, sentence } from '~/domain/format'
import { blockOf, runningRevision } from '~/domain/group'
import { concernsGroup, severityTone } from '~/domain/incidents'
import { isOpen, losingOf, progressText, rolloutView, sharesOf, stagePosition, strandedText } from '~/domain/rollout'
import type { Tone } from '~/domain/tones'
import { IncidentAction } from '~/fleet/IncidentAction'
import { useIncidents } from '~/fleet/incidents'
import { useMemberCounts } from '~/fleet/present'
import { RoleButton } from '~/session/RoleButton'
import { Coded } from '~/ui/Coded'
import { FleetBar } from '~/ui/FleetBar'
import { LinkButton } from '~/ui/LinkButton'
import { Note } from '~/ui/Note'
import { TimeLeft } from '~/ui/Time'
import classes from './GroupPage.module.css'

/** What is wrong with a group, worst first, and then what moves. Only the first note is a banner. */
export function Banners({ group }: { group: Group }) {
  const block = blockOf(group)
  // The notes about a rollout say the same as its incident.
  const incidents = useIncidents().filter(
    (one) => concernsGroup(one, group.name) && !(one.rollout && (block || group.rollout)),
  )
  const rollout = useQuery({ ...rolloutQuery(group.latest_rollout ?? ''), enabled: Boolean(group.latest_rollout) }).data
  const rolloutNote = rollout && <RolloutNote rollout={rollout} hasArrived={!group.next} />
  const isRolloutBad = rollout && (rollout.state === 'failed' || losingOf(rollout) > 0)
  const notesOf = (tone: Tone) =>
    incidents.filter((one) => severityTone(one) === tone).map((one) => <IncidentNote key={one.id} incident={one} />)
  return (
    <div className={classes.banners}>
      {notesOf('bad')}
      {isRolloutBad && rolloutNote}
      {block && <BlockedNote group={group} block={block} />}
      {notesOf('warn')}
      {!SCOPE && <PolicyNote group={group.name} />}
      {!isRolloutBad && rolloutNote}
      {!SCOPE && <RequestNotes group={group.name} />}
      <HeldNote group={group} />
      {group.warnings?.map((warning) => (
        <Note key={warning} tone="warn" title={capitalize(warning)} />
      ))}
    </div>
  )
}

const IncidentNote = ({ incident }: { incident: Incident }) => (
  <Note
    tone={severityTone(incident)}
    title={<Coded text={incident.title} />}
    actions={!['agents_stuck', 'drift'].includes(incident.kind) && <IncidentAction incident={incident} />}
  >
    <Coded text={incident.detail} />
  </Note>
)

function PolicyNote({ group }: { group: string }) {
  const broken = useQuery(policiesQuery(group)).data?.flatMap(({ violations }) => violations)
  if (!broken?.length) return null
  const tone = broken.every(({ mode }) => mode === 'audit') ? 'off' : 'warn'
  return (
    <Note tone={tone} title={`The group breaks ${plural(broken.length, 'policy', 'policies')}`}>
      <Violations items={broken} of="group" />
    </Note>
  )
}

function RequestNotes({ group }: { group: string }) {
  return useInfiniteQuery(changeRequestsQuery({ group, state: 'open' })).data?.map(({ id, title, requested_by }) => (
    <Note
      key={id}
      tone="busy"
      title="A change waits for approval"
      actions={
        <LinkButton to="/rollouts/requests/$id" params={{ id }}>
          Review
        </LinkButton>
      }
    >
      {title}. Requested by {requested_by}.
    </Note>
  ))
}

/** The latest rollout, while it is open or if it has stranded agents. */
function RolloutNote({ rollout, hasArrived }: { rollout: Rollout; hasArrived: boolean }) {
  const link = (
    <LinkButton to="/rollouts/$id" params={{ id: rollout.id }}>
      Show rollout
    </LinkButton>
  )
  if (rollout.state === 'failed') return <Note tone="bad" title={strandedText(rollout)} actions={link} />
  if (!isOpen(rollout)) return null
  const { tone, label } = rolloutView(rollout)
  const state = [label.toLowerCase(), stagePosition(rollout)].filter(Boolean).join(' ')
  const isSoaking = rollout.state === 'soaking'
  const title =
    isSoaking && hasArrived
      ? `${leading(revisionName(rollout.to))} has reached every agent, and the gates still watch it`
      : `The rollout of ${revisionName(rollout.to)} is ${state}`
  return (
    <Note tone={losingOf(rollout) ? 'bad' : tone} title={title} actions={link}>
      <p>
        {progressText(rollout.counts, losingOf(rollout))}. Started by {rollout.started_by}.{' '}
        {isSoaking && rollout.until && (
          <>
            About <TimeLeft until={rollout.until} /> left.
          </>
        )}{' '}
        {rollout.reason && <Coded text={sentence(rollout.reason)} />}
      </p>
      <FleetBar shares={sharesOf(rollout, losingOf(rollout))} />
    </Note>
  )
}

/** Offers the rollout that frees the agents that wait for one. */
function HeldNote({ group }: { group: Group }) {
  const held = useMemberCounts(group.name).data?.by.config_reason?.held
  const [isOpened, { open, close }] = useDisclosure(false)
  const running = runningRevision(group)
  if (!held || !running) return null
  const { name, version } = running
  const verb = `Roll out ${name}@${version}`
  return (
    <>
      <Note
        tone="warn"
        title={plural(held, 'agent waits for a rollout', 'agents wait for a rollout')}
        actions={
          <RoleButton needs="operator" onClick={open}>
            {verb}…
          </RoleButton>
        }
      >
        Such an agent runs another configuration than its group, for example after a restore or after an edit has moved
        it. It keeps that one until you start a rollout.
      </Note>
      {isOpened && (
        <ChangeDialog
          title={`${verb} to ${group.name}`}
          verb="Start rollout"
          change={startRollout({ group: group.name, configuration: { name, version } })}
          openRollout={group.rollout}
          onClose={close}
        />
      )}
    </>
  )
}
