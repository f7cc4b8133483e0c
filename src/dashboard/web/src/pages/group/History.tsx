import { useInfiniteQuery } from '@tanstack/react-query'
import { Link } from '@tanstack/react-router'
import { rolloutsQuery } from '~/api/rollouts'
import type { Group, Rollout } from '~/api/types'
import { versionName } from '~/domain/format'
import events from '~/ui/Events.module.css'
import { Loaded } from '~/ui/Loaded'
import { Section } from '~/ui/Section'
import { Time } from '~/ui/Time'

const SHOWN = 8

const ENDINGS: Partial<Record<Rollout['state'], string>> = {
  succeeded: 'was rolled out',
  rolled_back: 'was rolled back',
  failed: 'was rolled back, but left agents stranded',
  cancelled: 'was cancelled',
  replaced: 'was replaced',
}

/** Returns the end and the start of a rollout. */
function eventsOf({ id, to, state, started_at, started_by, ended_at }: Rollout) {
  const start = { id, at: started_at, actor: started_by, text: `started the rollout of ${versionName(to)}` }
  if (!ended_at) return [start]
  return [{ id, at: ended_at, actor: '', text: `${versionName(to)} ${ENDINGS[state] ?? 'ended'}` }, start]
}

/** The latest rollouts of a group, newest first. */
export function History({ group: { name } }: { group: Group }) {
  const rollouts = useInfiniteQuery(rolloutsQuery({ group: name }))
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
          const latest = found.flatMap(eventsOf).sort((a, b) => b.at.localeCompare(a.at))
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
