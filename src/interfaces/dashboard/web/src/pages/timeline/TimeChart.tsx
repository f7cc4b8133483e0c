import { useElementSize } from '@mantine/hooks'
import { useState, type KeyboardEvent, type PointerEvent } from 'react'
import type { FlowSeries, Rates, Signal } from '~/api/types'
import { ticksOf, timesOf, valuesOf } from '~/charts/series'
import { clock, rate } from '~/domain/figures'
import { hasTraffic } from '~/domain/flow'
import { dayOf, shortened } from '~/domain/format'
import { areaPath, linePath, type Point } from '~/domain/paths'
import type { Lane } from './lanes'
import { marksIn, thirdAround, type Span } from './times'
import classes from './TimeChart.module.css'

interface Props {
  shown: Span
  chosen?: Span
  series?: FlowSeries
  signal: Signal
  lanes: Lane[]
  onChoose: (span?: Span) => void
}

const [TOP, PLOT, AXIS, LANE] = [30, 150, 38, 17]
/** A pointer that moves less than this many pixels has clicked. */
const DRAG = 5
const CAPTIONS = 2

/** The delivered data and a lane for each group. A click, a drag or the arrow keys choose a time. */
export function TimeChart({ shown, chosen, series, signal, lanes, onChoose }: Props) {
  const { ref, width } = useElementSize()
  const [drag, setDrag] = useState<[number, number]>()
  const [left, right] = [width < 500 ? 76 : 104, width - 2]
  const hasData = series?.points.some(({ signals }) => hasTraffic(signals[signal]))
  const base = TOP + (hasData ? PLOT : 24)
  const height = base + AXIS + lanes.length * LANE
  const within = (pixel: number) => Math.min(right, Math.max(left, pixel))
  const x = (time: number) => within(left + ((time - shown.from) / (shown.to - shown.from)) * (right - left))
  const timeAt = (pixel: number) => shown.from + ((pixel - left) / (right - left)) * (shown.to - shown.from)
  const pixelOf = ({ clientX, currentTarget }: PointerEvent) =>
    within(clientX - currentTarget.getBoundingClientRect().left)
  const dragged =
    drag && Math.abs(drag[1] - drag[0]) > DRAG
      ? { from: timeAt(Math.min(...drag)), to: timeAt(Math.max(...drag)) }
      : undefined
  const framed = dragged ?? chosen
  const timeText = (time: number) =>
    shown.to - shown.from > 86_400_000 ? `${dayOf(time)} ${clock(time)}` : clock(time)
  const label = framed && `${timeText(framed.from)} to ${timeText(framed.to)}`
  const onKeyDown = (event: KeyboardEvent) => {
    const step = { ArrowLeft: -1, ArrowRight: 1 }[event.key]
    if (event.key === 'Escape') onChoose(undefined)
    if (!step || event.altKey) return
    event.preventDefault()
    onChoose(
      thirdAround(chosen ? (chosen.from + chosen.to) / 2 + (step * (shown.to - shown.from)) / 6 : shown.to, shown),
    )
  }
  return (
    <div
      ref={ref}
      className={classes.chart}
      style={{ height }}
      role="slider"
      tabIndex={0}
      aria-label="Time"
      aria-valuemin={shown.from}
      aria-valuemax={shown.to}
      aria-valuenow={chosen?.from ?? shown.from}
      aria-valuetext={label ?? 'The whole range'}
      onKeyDown={onKeyDown}
      onPointerDown={(event) => {
        event.currentTarget.setPointerCapture(event.pointerId)
        if (event.button === 0) setDrag([pixelOf(event), pixelOf(event)])
      }}
      onPointerMove={(event) => drag && setDrag([drag[0], pixelOf(event)])}
      onPointerUp={() => drag && onChoose(dragged ?? thirdAround(timeAt(drag[0]), shown))}
      onLostPointerCapture={() => setDrag(undefined)}
    >
      {width > 0 && (
        <svg width={width} height={height} aria-hidden>
          {series && hasData ? (
            <Delivered {...{ series, signal, x, left, right }} />
          ) : (
            <text x={left} y={base - 10}>
              No group has reported {signal} in this time.
            </text>
          )}
          <Axis {...{ shown, base, x, left, right }} />
          {lanes.map((lane, index) => (
            <LaneRow key={lane.group} y={base + AXIS + index * LANE} {...{ lane, x, left, right }} />
          ))}
          {framed && label && <Frame from={x(framed.from)} to={x(framed.to)} {...{ label, left, right, height }} />}
          {hasData && <Captions y={base - 12} {...{ lanes, x, left, right }} />}
        </svg>
      )}
    </div>
  )
}

/** The pixels of the plot, and the pixel of a time. */
interface Scale {
  left: number
  right: number
  x: (time: number) => number
}

const Axis = ({ shown, base, x, left, right }: Scale & { shown: Span; base: number }) => (
  <>
    <path className={classes.zero} d={`M${left} ${base}H${right}`} />
    {marksIn(shown, (right - left) / 72)
      .filter((time) => x(time) < right - 16)
      .map((time) => (
        <g key={time} transform={`translate(${x(time)} ${base})`}>
          <path className={classes.zero} d="M0 0v4" />
          <text y={18} textAnchor="middle">
            {clock(time) === '00:00' ? dayOf(time) : clock(time)}
          </text>
        </g>
      ))}
  </>
)

function Delivered({ series, signal, x, left, right }: Scale & { series: FlowSeries; signal: Signal }) {
  const times = timesOf(series)
  const column = (value: (rates: Rates) => number) => valuesOf(series, times, ({ signals }) => value(signals[signal]))
  const columns = [
    column(({ sent }) => sent),
    column(({ sent, failed }) => sent + failed),
    column(({ accepted }) => accepted),
  ]
  const most = Math.max(...columns.flat().map((value) => value ?? 0))
  const ticks = ticksOf(most)
  const y = (value: number) => TOP + PLOT * (1 - value / Math.max(most, ticks.at(-1)!))
  const [sent = [], tried = [], accepted = []] = columns.map((values) =>
    values.map((value, index): Point | null => (value === null ? null : [x(times[index]! * 1_000), y(value)])),
  )
  return (
    <>
      <pattern id="lost" width="5" height="5" patternUnits="userSpaceOnUse" patternTransform="rotate(45)">
        <rect width="5" height="5" fill="var(--bad-tint)" />
        <rect width="1.6" height="5" fill="var(--bad-icon)" />
      </pattern>
      {ticks.map((tick) => (
        <g key={tick}>
          <path className={classes.grid} d={`M${left} ${y(tick)}H${right}`} />
          <text x={left - 10} y={y(tick) + 4} textAnchor="end">
            {rate(tick)}
          </text>
        </g>
      ))}
      <path className={classes.area} d={areaPath(sent, y(0))} />
      <path fill="url(#lost)" fillRule="evenodd" d={areaPath(tried, y(0)) + areaPath(sent, y(0))} />
      <path className={classes.accepted} d={linePath(accepted)} />
      <path className={classes.sent} d={linePath(sent)} />
    </>
  )
}

const LaneRow = ({ lane: { group, spans, changes }, y, x, left, right }: Scale & { lane: Lane; y: number }) => (
  <g transform={`translate(0 ${y})`}>
    <text x={left - 10} y={4} textAnchor="end">
      {shortened(group, Math.floor(left / 7))}
    </text>
    <path className={classes.grid} d={`M${left} 0H${right}`} />
    {spans.map(({ from, to, tone, title }, index) => (
      <rect
        key={index}
        className={classes.span}
        data-tone={tone}
        x={Math.min(x(from), right - 5)}
        y={-2.5}
        width={Math.max(5, x(to) - x(from))}
        height={5}
        rx={2.5}
      >
        <title>{title}</title>
      </rect>
    ))}
    {changes.map(({ id, at, text }) => (
      <circle key={id} className={classes.dot} cx={x(Date.parse(at))} r={4.5}>
        <title>{text}</title>
      </circle>
    ))}
  </g>
)

/** Names the worst incidents in the plot, at the times at which they began. */
const Captions = ({ lanes, y, x, left, right }: Scale & { lanes: Lane[]; y: number }) =>
  lanes
    .flatMap(({ spans }) => spans.filter(({ tone }) => tone === 'bad'))
    .slice(0, CAPTIONS)
    .map(({ from, title }, index) => {
      const [before, after] = [x(from) - left, right - x(from)]
      return (
        <g key={index} className={classes.caption} transform={`translate(${x(from)} ${y - index * LANE})`}>
          <path d="M0 -11V3" />
          <text x={before > after ? -6 : 6} textAnchor={before > after ? 'end' : 'start'}>
            {shortened(title.replaceAll('`', ''), Math.floor(Math.max(before, after) / 7))}
          </text>
        </g>
      )
    })

/** Frames the chosen time, and veils the rest. */
function Frame({ from, to, label, left, right, height }: Omit<Scale, 'x'> & Span & { label: string; height: number }) {
  const half = label.length * 3.4 + 12
  const middle = Math.min(right - half, Math.max(half, (from + to) / 2))
  return (
    <g className={classes.frame}>
      <path
        className={classes.outside}
        d={`M${left} 12H${from}V${height}H${left}zM${to} 12H${right + 6}V${height}H${to}z`}
      />
      <rect className={classes.window} x={from} y={12} width={to - from} height={height - 13} rx={5} />
      <rect className={classes.label} x={middle - half} y={1} width={2 * half} height={22} rx={11} />
      <text x={middle} y={16} textAnchor="middle">
        {label}
      </text>
    </g>
  )
}

export const Legend = () => (
  <ul className={classes.legend} aria-hidden>
    {['lost', 'accepted', 'change', 'rollout', 'incident'].map((name) => (
      <li key={name} data-key={name}>
        {name}
      </li>
    ))}
  </ul>
)
