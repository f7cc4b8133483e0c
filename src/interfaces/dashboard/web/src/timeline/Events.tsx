import { Button } from '@mantine/core'
import {
  IconChevronRight,
  IconCircleDashed,
  IconEye,
  IconGitPullRequest,
  IconPencil,
  IconRoute,
  IconServer2,
  IconTopologyStar3,
  type Icon,
} from '@tabler/icons-react'
import { useQuery, type UseInfiniteQueryResult } from '@tanstack/react-query'
import { Link } from '@tanstack/react-router'
import { Fragment, useState, type ReactNode } from 'react'
import { groupsQuery } from '~/api/groups'
import type { Incident, TimelineEvent } from '~/api/types'
import { clock } from '~/domain/figures'
import { dayOf, exactTime } from '~/domain/format'
import type { Tone } from '~/domain/tones'
import { useIncidents } from '~/fleet/incidents'
import { RevisionDiff } from '~/parts/RevisionDiff'
import { VersionDiff } from '~/parts/VersionDiff'
import { Coded } from '~/ui/Coded'
import { Loaded } from '~/ui/Loaded'
import { useNow } from '~/ui/Time'
import { ToneIcon } from '~/ui/ToneIcon'
import classes from './Events.module.css'

/** Events by the clock, newest first. Each day but today has a heading. */
export function Events({ query, empty }: { query: UseInfiniteQueryResult<TimelineEvent[]>; empty: ReactNode }) {
  const today = dayOf(useNow())
  const open = useIncidents()
  return (
    <Loaded query={query} rows={8}>
      {(events) => (
        <div className={classes.frame} aria-busy={query.isPlaceholderData}>
          <ol className={classes.events} aria-label="Events">
            {events.map((event, index) => (
              <Fragment key={event.id}>
                {dayOf(event.at) !== (index ? dayOf(events[index - 1]!.at) : today) && (
                  <li className={classes.day}>{dayOf(event.at)}</li>
                )}
                <Row event={event} ongoing={isOngoing(event, open)} />
              </Fragment>
            ))}
          </ol>
          {!events.length && !query.hasNextPage && empty}
          {query.hasNextPage && (
            <Button mt={16} loading={query.isFetchingNextPage} onClick={() => void query.fetchNextPage()}>
              Show older
            </Button>
          )}
        </div>
      )}
    </Loaded>
  )
}

const ICONS: Record<string, Icon> = {
  change: IconPencil,
  rollout: IconRoute,
  agent: IconServer2,
  cluster: IconTopologyStar3,
  access: IconEye,
}

const TONES: Record<NonNullable<TimelineEvent['severity']>, Tone> = {
  error: 'bad',
  warning: 'warn',
  progress: 'busy',
  resolved: 'ok',
}

/** Whether an event began an incident that is still open. The event has the incident only as it was then. */
const isOngoing = ({ incident }: TimelineEvent, open: Incident[]) =>
  incident !== null && !incident.until && open.some(({ id }) => id === incident.id)

function Row({ event, ongoing }: { event: TimelineEvent; ongoing: boolean }) {
  const { at, kind, group, title, detail, severity, actor, comment, incident, change_request } = event
  const [isOpen, setOpen] = useState(false)
  const tone = severity && TONES[severity]
  const KindIcon = change_request ? IconGitPullRequest : (ICONS[kind] ?? IconCircleDashed)
  return (
    <li data-tone={tone ?? 'off'}>
      <details onToggle={({ currentTarget }) => setOpen(currentTarget.open)}>
        <summary>
          <time dateTime={at} title={exactTime(at)}>
            {clock(at, 'medium')}
          </time>
          {tone ? <ToneIcon tone={tone} /> : <KindIcon size={16} stroke={1.6} aria-hidden />}
          <b className="clip" title={group ?? undefined}>
            {group}
          </b>
          <span className={classes.text}>
            <span className={classes.line}>
              <span className={classes.sentence}>
                <b>
                  <Coded text={detail && !incident ? `${title}:` : title} />
                </b>{' '}
                <Coded text={detail ?? ''} />
              </span>{' '}
              {ongoing && <em>ongoing</em>}
            </span>
            {comment && <q>{comment}</q>}
          </span>
          <span className="quiet clip">{actor}</span>
          <IconChevronRight size={14} aria-hidden />
        </summary>
        {isOpen && <Details event={event} />}
      </details>
    </li>
  )
}

/** The diff of an event, and the links to everything that it concerns. */
function Details({ event }: { event: TimelineEvent }) {
  const { at, kind, group, actor, revision_number, rollout, change_request, incident, version: saved } = event
  const exists = useQuery(groupsQuery()).data?.some(({ name }) => name === group)
  return (
    <div className={classes.details}>
      <p>
        <span className="quiet">{exactTime(at)}</span>
        {group && exists && (
          <Link className="link" to="/groups/$name" params={{ name: group }}>
            Show group
          </Link>
        )}
        {rollout && (
          <Link className="link" to="/rollouts/$id" params={{ id: rollout }}>
            Show rollout
          </Link>
        )}
        {change_request && (
          <Link className="link" to="/rollouts/requests/$id" params={{ id: change_request }}>
            Show change request
          </Link>
        )}
        {incident?.filter && (
          <Link className="link" to="/agents" search={{ filter: incident.filter }}>
            Show agents
          </Link>
        )}
        {actor && (
          <Link className="link" to="/timeline" search={{ text: actor, range: '7d' }}>
            Show what {actor} did
          </Link>
        )}
      </p>
      {kind === 'change' && group && exists && revision_number && <RevisionDiff group={group} to={revision_number} />}
      {saved && saved.version > 1 && <VersionDiff from={{ ...saved, version: saved.version - 1 }} to={saved} />}
    </div>
  )
}
