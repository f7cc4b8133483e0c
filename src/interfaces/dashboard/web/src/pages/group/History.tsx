import { useInfiniteQuery, useQuery } from '@tanstack/react-query'
import { Link } from '@tanstack/react-router'
import { emergenciesQuery } from '~/api/activity'
import { rolloutsQuery } from '~/api/rollouts'
import { SCOPE } from '~/api/scope'
import type { Activity, Group, Rollout } from '~/api/types'
import { rolloutName } from '~/domain/rollout'
import events from '~/ui/Events.module.css'
import { Loaded } from '~/ui/Loaded'
import { Section } from '~/ui/Section'
import { Time } from '~/ui/Time'

const SHOWN = 8

const ENDINGS: Partial<Record<Rollout['state'], string>> = {
  succeeded: 'succeeded',
  rolled_back: 'was rolled back',
  failed: 'was rolled back, but left agents stranded',
  cancelled: 'was cancelled',
  replaced: 'was replaced',
}

/** Says that a rollout was started in an emergency. Only administrators get the reason. */
function emergencyText({ started_at, started_by }: Rollout, emergencies: Activity[]) {
  const entry = emergencies.find(({ at, actor }) => at === started_at && actor === started_by)
  const reason = (entry?.after as { reason?: string } | undefined)?.reason
  return entry ? ` in an emergency${reason ? `: ${reason}` : ''}` : ''
}

/** Returns the end and the start of a rollout. */
function eventsOf(rollout: Rollout, emergencies: Activity[] = []) {
  const { id, state, started_at, started_by, ended_at } = rollout
  const text = `started the rollout of ${rolloutName(rollout)}${emergencyText(rollout, emergencies)}`
  const start = { id, at: started_at, actor: started_by, text }
  if (!ended_at) return [start]
  return [
    { id, at: ended_at, actor: '', text: `The rollout of ${rolloutName(rollout)} ${ENDINGS[state] ?? 'ended'}` },
    start,
  ]
}

/** The latest rollouts of a group, newest first. */
export function History({ group: { name } }: { group: Group }) {
  const rollouts = useInfiniteQuery(rolloutsQuery({ group: name }))
  // An emergency always uses slow start. The activity does not leave its cluster.
  const since = rollouts.data?.slice(0, SHOWN).findLast(({ plan }) => plan === 'slow-start')?.started_at
  const emergencies = useQuery({ ...emergenciesQuery(since ?? ''), enabled: Boolean(since) && !SCOPE }).data
  return (
    <Section
      title="History"
      aside={
        <Link to="/rollouts" search={{ group: name }}>
          All rollouts
        </Link>
      }
    >
      <Loaded query={rollouts} rows={4}>
        {(found) => {
          if (!found.length) return <p className={events.none}>Nothing has been rolled out to this group.</p>
          const latest = found
            .flatMap((rollout) => eventsOf(rollout, emergencies))
            .sort((a, b) => b.at.localeCompare(a.at))
          return (
            <ul className={events.list}>
              {latest.slice(0, SHOWN).map(({ id, at, actor, text }) => (
                <li key={`${id} ${text}`}>
                  <Link to="/rollouts/$id" params={{ id }}>
                    {actor && <b>{actor}</b>} {text}
                  </Link>
                  <span className="quiet">
                    <Time at={at} suffix="" />
                  </span>
                </li>
              ))}
            </ul>
          )
        }}
      </Loaded>
    </Section>
  )
}
