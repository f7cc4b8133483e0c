import { useDisclosure } from '@mantine/hooks'
import { useInfiniteQuery, useQuery } from '@tanstack/react-query'
import { changeRequestsQuery } from '~/api/change-requests'
import { memberCountsQuery } from '~/api/counts'
import { rolloutQuery, startRollout } from '~/api/rollouts'
import { SCOPE } from '~/api/scope'
import type { Group } from '~/api/types'
import { ChangeDialog } from '~/changes/ChangeDialog'
import { QuarantineNote } from '~/changes/QuarantineNote'
import { capitalize, plural, sentence } from '~/domain/format'
import { openQuarantine, runningVersion } from '~/domain/group'
import {
  isOpen,
  losingOf,
  progressText,
  rolloutName,
  rolloutView,
  sharesOf,
  stagePosition,
  strandedText,
} from '~/domain/rollout'
import { RoleButton } from '~/session/RoleButton'
import { Coded } from '~/ui/Coded'
import { FleetBar } from '~/ui/FleetBar'
import { LinkButton } from '~/ui/LinkButton'
import { Note } from '~/ui/Note'
import { TimeLeft } from '~/ui/Time'
import classes from './GroupPage.module.css'

/** Everything about a group that is under way or needs a decision. */
export function Banners({ group }: { group: Group }) {
  const quarantine = openQuarantine(group)
  return (
    <div className={classes.banners}>
      {quarantine && <QuarantineNote group={group} quarantine={quarantine} />}
      {group.latest_rollout && <RolloutNote id={group.latest_rollout} hasSettled={!group.next} />}
      {!SCOPE && <RequestNotes group={group.name} />}
      <HeldNote group={group} />
      {group.warnings?.map((warning) => (
        <Note key={warning} tone="warn" title={capitalize(warning)} />
      ))}
    </div>
  )
}

function RequestNotes({ group }: { group: string }) {
  return useInfiniteQuery(changeRequestsQuery({ group, state: 'open' })).data?.map(({ id, title, requested_by }) => (
    <Note
      key={id}
      tone="busy"
      title={`Change request ${id} waits for approval`}
      actions={
        <LinkButton to="/change-requests/$id" params={{ id }}>
          Review
        </LinkButton>
      }
    >
      {title}. Requested by {requested_by}.
    </Note>
  ))
}

/** The latest rollout, while it is open or if it has stranded agents. */
function RolloutNote({ id, hasSettled }: { id: string; hasSettled: boolean }) {
  const rollout = useQuery(rolloutQuery(id)).data
  if (!rollout) return null
  const link = (
    <LinkButton to="/rollouts/$id" params={{ id }}>
      Show rollout
    </LinkButton>
  )
  if (rollout.state === 'failed') return <Note tone="bad" title={strandedText(rollout)} actions={link} />
  if (!isOpen(rollout)) return null
  const { tone, label } = rolloutView(rollout)
  const state = [label.toLowerCase(), stagePosition(rollout)].filter(Boolean).join(' ')
  const isSoaking = rollout.state === 'soaking'
  const title =
    isSoaking && hasSettled
      ? `${rolloutName(rollout)} has settled, and the gates still watch it`
      : `The rollout of ${rolloutName(rollout)} is ${state}`
  return (
    <Note tone={tone} title={title} actions={link}>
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

/** Offers the rollout that releases the agents that are held after a restore. */
function HeldNote({ group }: { group: Group }) {
  const held = useQuery(memberCountsQuery(group.name)).data?.by.config?.held
  const [isOpened, { open, close }] = useDisclosure(false)
  const running = runningVersion(group)
  if (!held || !running) return null
  const { name, version } = running
  const verb = `Roll out ${name}@${version}`
  return (
    <>
      <Note
        tone="warn"
        title={plural(held, 'agent is held', 'agents are held')}
        actions={
          <RoleButton needs="operator" onClick={open}>
            {verb}…
          </RoleButton>
        }
      >
        A held agent runs another configuration than its group, for example after a restore. It keeps that one until you
        start a rollout.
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
