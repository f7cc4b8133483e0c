import { useState, type MouseEvent } from 'react'
import type { TrendPoint } from '~/api/types'
import { agents, count, percent, duration } from '~/domain/format'
import { Section } from '~/ui/Section'
import { HEIGHT, trendOf, WIDTH } from './trend'
import classes from './Trend.module.css'

const hour = (at: string) => new Date(at).toLocaleTimeString('en-GB', { hour: '2-digit', minute: '2-digit' })

/** Charts the health of the fleet over time. */
export function Trend({ points }: { points: TrendPoint[] }) {
  const [pointed, setPointed] = useState<number>()
  if (points.length < 2) return null
  const { scale, worst, most, all, unhealthy } = trendOf(points)
  const shown = pointed === undefined ? undefined : points[pointed]
  const follow = ({ clientX, currentTarget }: MouseEvent) => {
    const { left, width } = currentTarget.getBoundingClientRect()
    const index = Math.round(((clientX - left) / width) * (points.length - 1))
    setPointed(Math.min(points.length - 1, Math.max(0, index)))
  }
  const total = worst.healthy + worst.unhealthy + worst.disconnected
  const worstText = most ? `At most ${agents(most)} (${percent(most, total)}) at ${hour(worst.at)}` : 'None'
  return (
    <Section
      title="Unhealthy or disconnected"
      aside={`Last ${duration((Date.parse(points.at(-1)!.at) - Date.parse(points[0]!.at)) / 1_000)}`}
    >
      <figure className={classes.trend}>
        <p className={classes.scale} aria-hidden>
          <span>{scale} %</span>
          <span>0</span>
        </p>
        <svg
          viewBox={`0 0 ${WIDTH} ${HEIGHT}`}
          preserveAspectRatio="none"
          role="img"
          aria-label={`${worstText}.`}
          onMouseMove={follow}
          onMouseLeave={() => setPointed(undefined)}
        >
          <path data-tone="off" d={all} />
          <path data-tone="bad" d={unhealthy} />
          {pointed !== undefined && (
            <line
              x1={(pointed / (points.length - 1)) * WIDTH}
              x2={(pointed / (points.length - 1)) * WIDTH}
              y2={HEIGHT}
            />
          )}
        </svg>
        <p className={classes.times} aria-hidden>
          <span>{hour(points[0]!.at)}</span>
          <span>{hour(points.at(-1)!.at)}</span>
        </p>
        <figcaption>
          {shown
            ? `${hour(shown.at)}: ${count(shown.unhealthy)} unhealthy, ${count(shown.disconnected)} disconnected`
            : worstText}
        </figcaption>
      </figure>
    </Section>
  )
}
