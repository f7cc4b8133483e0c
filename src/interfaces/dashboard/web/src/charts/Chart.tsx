import { useNavigate } from '@tanstack/react-router'
import { lazy, Suspense, type KeyboardEvent, type ReactNode } from 'react'
import { SCOPE } from '~/api/scope'
import { clock } from '~/domain/figures'
import { setCursor, useCursor } from './cursor'
import type { Marker } from './markers'
import { untilNow, type Values } from './series'
import classes from './Chart.module.css'

const Plot = lazy(() => import('./Plot'))

/** A click shows the events of this time before and after it. */
const AROUND_SECONDS = 600

export type Look = 'main' | 'reference' | 'lost' | 'plain'

export interface Line {
  label: string
  look: Look
  values: Values
  /** The figure beside the label, if it is not the last value. */
  figure?: number | null
  isAlarming?: boolean
}

export interface PlotProps {
  /** Seconds since 1970, one for each value of a line. */
  times: number[]
  lines: Line[]
  markers: Marker[]
  format: (value: number | null) => string
  /** The axis reaches at least this value. */
  least?: number
  /** 2 for an axis of bytes. */
  base?: 2 | 10
  height: number
}

interface Props extends PlotProps {
  /** The group whose timeline a click opens. */
  group?: string
  title: string
  aside?: ReactNode
  /** Replaces the plot while there are too few points for a line. */
  fallback?: ReactNode
  /** Whether a narrow screen shows only the figures. */
  isMinor?: boolean
}

/** A sample of a line, for a legend. */
export const LineKey = ({ look }: { look: Look }) => <i className={classes.key} data-look={look} />

/** Lines over time. The figures above them are text, and follow the cursor. A click opens the timeline. */
export function Chart({ title, aside, fallback, isMinor, group, ...plot }: Props) {
  const { times, lines, format, height } = plot
  const cursor = useCursor()
  const index = cursor === undefined ? -1 : times.indexOf(cursor)
  const time = times.length ? clock(untilNow(times, Date.now()).at(index)! * 1_000) : ''
  const figureOf = ({ values, figure }: Line) =>
    (index >= 0 ? values[index] : figure === undefined ? values.at(-1) : figure) ?? null
  const navigate = useNavigate()
  // The timeline does not leave its cluster.
  const openTimeline = (at: number) => {
    const reach = Math.max(AROUND_SECONDS, times[1]! - times[0]!)
    const [since, until] = [at - reach, at + reach].map((seconds) => new Date(seconds * 1_000).toISOString())
    if (!SCOPE) void navigate({ to: '/timeline', search: { group, since, until } })
  }
  const onKeyDown = (event: KeyboardEvent) => {
    const step = { ArrowLeft: -1, ArrowRight: 1 }[event.key]
    if (event.key === 'Escape') setCursor(undefined)
    if (event.key === 'Enter') openTimeline(times.at(index)!)
    if (!step || event.altKey) return
    event.preventDefault()
    setCursor(index < 0 ? times.at(-1) : (times[index + step] ?? cursor))
  }
  return (
    <div className={classes.chart} data-minor={isMinor || undefined}>
      <header>
        <h3>{title}</h3>
        {index >= 0 ? <span className="quiet">{time}</span> : aside}
      </header>
      <ul className={classes.figures}>
        {lines.map((line) => (
          <li key={line.label}>
            {lines.length > 1 && (
              <>
                <LineKey look={line.look} /> {line.label}
              </>
            )}
            <strong
              data-alarming={line.isAlarming || (line.look === 'lost' && Boolean(figureOf(line))) || undefined}
              data-unknown={figureOf(line) === null || undefined}
            >
              {format(figureOf(line))}
            </strong>
          </li>
        ))}
      </ul>
      {times.length > 1 ? (
        <div
          className={classes.plot}
          style={{ height }}
          role="slider"
          tabIndex={0}
          aria-label={`${title}, over time`}
          aria-valuemin={0}
          aria-valuemax={times.length - 1}
          aria-valuenow={index < 0 ? times.length - 1 : index}
          aria-valuetext={`${time}: ${lines.map((line) => `${line.label} ${format(figureOf(line))}`).join(', ')}`}
          onKeyDown={onKeyDown}
          onBlur={() => setCursor(undefined)}
        >
          <Suspense fallback={<div aria-busy="true" />}>
            <Plot {...plot} cursor={times[index]} onPick={openTimeline} />
          </Suspense>
        </div>
      ) : (
        (fallback ?? <p className={classes.none}>The chart begins with the second minute.</p>)
      )}
    </div>
  )
}
