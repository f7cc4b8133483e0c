import { useQuery } from '@tanstack/react-query'
import { Link } from '@tanstack/react-router'
import { useState } from 'react'
import { flowQuery } from '~/api/flow'
import { IS_ALL, SCOPE } from '~/api/scope'
import type { Incident, Summary } from '~/api/types'
import { timesOf, valuesOf } from '~/charts/series'
import { count, plural } from '~/domain/format'
import { isAboutData, severityTone } from '~/domain/incidents'
import { areaPath, linePath, type Point } from '~/domain/paths'
import { is, printFilter } from '~/filter/terms'
import { IncidentAction } from '~/fleet/IncidentAction'
import { ClusterLink } from '~/regions/ClusterLink'
import { useCanOpenGroup } from '~/session/team'
import { Coded } from '~/ui/Coded'
import { Clock } from '~/ui/Time'
import { ToneIcon } from '~/ui/ToneIcon'
import classes from './Incidents.module.css'

/** The number of incidents that are shown at first. */
const SHOWN = 5

/** Each open incident once, with a sentence, a figure and an action. */
export function Incidents({ summary }: { summary: Summary }) {
  const [isExpanded, setExpanded] = useState(false)
  const { incidents } = summary
  const isPartial = Boolean(summary.incomplete?.length)
  const rest = isExpanded ? 0 : incidents.length - SHOWN
  return (
    <section className={classes.incidents}>
      <header>
        {incidents.length ? (
          <h2>{plural(incidents.length, 'incident')}</h2>
        ) : (
          <h2>
            <ToneIcon tone={isPartial ? 'warn' : 'ok'} size={18} />
            {isPartial ? 'No incidents in the clusters that answer' : 'No incidents'}
          </h2>
        )}
        {!SCOPE && (
          <Link className="link" to="/timeline">
            Show the timeline
          </Link>
        )}
      </header>
      {incidents.length > 0 && (
        <ul aria-label="Incidents">
          {incidents.slice(0, isExpanded ? undefined : SHOWN).map((incident) => (
            <Row key={`${incident.region} ${incident.id}`} incident={incident} />
          ))}
        </ul>
      )}
      {rest > 0 && (
        <button type="button" className="link" onClick={() => setExpanded(true)}>
          Show {count(rest)} more
        </button>
      )}
    </section>
  )
}

function Row({ incident }: { incident: Incident }) {
  const { region, group, title, detail, figure, baseline, since, rollout } = incident
  const canOpenGroup = useCanOpenGroup()
  const tone = severityTone(incident)
  const link = !canOpenGroup(group)
    ? undefined
    : rollout
      ? ({ to: '/rollouts/$id', params: { id: rollout } } as const)
      : ({ to: '/groups/$name', params: { name: group } } as const)
  const words = <Coded text={IS_ALL ? `${region}: ${title}` : title} />
  return (
    <li data-tone={tone}>
      <ToneIcon tone={tone} size={18} />
      <div className={classes.words}>
        <h3>
          {link ? (
            <ClusterLink region={region} {...link}>
              {words}
            </ClusterLink>
          ) : (
            words
          )}{' '}
          <small>
            since <Clock at={since} />
          </small>
        </h3>
        <p title={detail}>
          <Coded text={detail} />
        </p>
      </div>
      {isAboutData(incident) && canOpenGroup(group) && !IS_ALL && (
        <div className={classes.course}>
          <Course incident={incident} group={group} />
        </div>
      )}
      <p className={classes.figure}>
        <strong>{figure}</strong> {baseline}
      </p>
      <div className={classes.action}>
        <IncidentAction incident={incident} />
      </div>
    </li>
  )
}

const [WIDTH, HEIGHT, COURSE_SECONDS] = [120, 34, 1_800]

/** The delivered data of the last half hour, from zero. The part since the incident began has its colour. */
function Course({ incident: { signals, since }, group }: { incident: Incident; group: string }) {
  const series = useQuery(flowQuery({ filter: printFilter([is('group', group)]) })).data?.series
  const times = series ? timesOf(series).filter((time, _, all) => time > all.at(-1)! - COURSE_SECONDS) : []
  if (!series || times.length < 2 || !signals[0]) return null
  const values = valuesOf(series, times, (point) => point.signals[signals[0]!].sent)
  const most = Math.max(...values.map((value) => value ?? 0)) * 1.1 || 1
  const points = values.map((value, index) =>
    value === null
      ? null
      : ([(index * WIDTH) / (times.length - 1), HEIGHT - 1 - (value / most) * (HEIGHT - 2)] as Point),
  )
  const last = Math.max(
    0,
    times.findLastIndex((time) => time * 1_000 <= Date.parse(since)),
  )
  const chart = (
    <svg width={WIDTH} height={HEIGHT} role="img" aria-label={`The ${signals[0]} of ${group} over time`}>
      <path className={classes.area} d={areaPath(points, HEIGHT)} />
      <path className={classes.missing} d={areaPath(points.slice(last), points[last]?.[1] ?? HEIGHT)} />
      <path className={classes.before} d={linePath(points.slice(0, last + 1))} />
      <path className={classes.after} d={linePath(points.slice(last))} />
    </svg>
  )
  return SCOPE ? (
    chart
  ) : (
    <Link to="/timeline" search={{ group, since, signal: signals[0] }}>
      {chart}
    </Link>
  )
}
