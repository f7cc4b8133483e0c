/** Draws a chart with uPlot, which is loaded with the first chart. */
import { useComputedColorScheme } from '@mantine/core'
import { useCallbackRef, useElementSize, useMergedRef } from '@mantine/hooks'
import { useEffect, useRef } from 'react'
import uPlot from 'uplot'
import 'uplot/dist/uPlot.min.css'
import { clock } from '~/domain/figures'
import { dayOf } from '~/domain/format'
import type { Look, PlotProps } from './Chart'
import { setCursor } from './cursor'
import { labelsOf, markersWithin } from './markers'
import { ticksOf, untilNow } from './series'

const FONT_PX = 11.5
const MARKER_ROOM = 20
const DAY_SECONDS = 86_400

/** A canvas knows no CSS variables. */
const token = (name: string) => getComputedStyle(document.documentElement).getPropertyValue(`--${name}`)

function hatching({ ctx }: uPlot) {
  const size = Math.round(7 * uPlot.pxRatio)
  const tile = new OffscreenCanvas(size, size).getContext('2d')!
  tile.fillStyle = token('bad-tint')
  tile.fillRect(0, 0, size, size)
  tile.strokeStyle = token('bad-fill')
  tile.lineWidth = uPlot.pxRatio
  tile.stroke(new Path2D(`M0 ${size}L${size} 0`))
  return ctx.createPattern(tile.canvas, 'repeat')!
}

const LOOKS: Record<Look, () => uPlot.Series> = {
  main: () => ({ stroke: token('busy-icon'), width: 2 }),
  reference: () => ({ stroke: token('text-2'), width: 1.25, dash: [4 * uPlot.pxRatio, 3 * uPlot.pxRatio] }),
  lost: () => ({ stroke: token('bad-icon'), width: 1.5, fill: hatching }),
  plain: () => ({ stroke: token('text-2'), width: 1.5 }),
}

/** The axis begins with the period of the first point, which may have a marker. */
const startOf = ([first, second]: number[]) => 2 * first! - second!
const endOf = ({ data: [times] }: uPlot) => times[times.length - 1]!

/** Draws a line at each marker. The line of a label reaches up to it. */
function drawMarkers(plot: uPlot, { markers, times }: PlotProps) {
  const { ctx, bbox } = plot
  const pixel = uPlot.pxRatio
  const placed = markersWithin(markers, startOf(times), times[0]!).map(({ time, label }) => ({
    x: Math.round(plot.valToPos(Math.min(time, endOf(plot)), 'x', true)),
    label,
  }))
  ctx.save()
  Object.assign(ctx, { font: `${FONT_PX * pixel}px ${token('font')}`, textAlign: 'left', textBaseline: 'top' })
  const labels = labelsOf(placed, bbox.left, (text) => ctx.measureText(text).width)
  ctx.fillStyle = token('text-3')
  for (const { x } of placed) {
    const top = labels.some((label) => label.x === x) ? 2 * pixel : bbox.top
    ctx.fillRect(x, top, pixel, bbox.top + bbox.height - top)
  }
  ctx.fillStyle = token('text-2')
  for (const { text, left } of labels) ctx.fillText(text, left, 3 * pixel)
  ctx.restore()
}

/** A value between two gaps has no line, so it gets a dot. */
const lonePoints = ({ data }: uPlot, line: number) =>
  [...data[line]!].flatMap((value, at, all) => (value != null && all[at - 1] == null && all[at + 1] == null ? at : []))

function optionsOf(props: PlotProps, width: number): uPlot.Options {
  const { times, lines, format, least = 0, base, height } = props
  const most = Math.max(least, ...lines.flatMap(({ values }) => values.map((value) => value ?? 0)))
  const ticks = ticksOf(most, base)
  const labels = ticks.map((tick) => (tick ? format(tick) : '0'))
  const span = times.at(-1)! - times[0]!
  const timeLabel = (time: number) => (span > 2 * DAY_SECONDS ? dayOf(time * 1_000) : clock(time * 1_000))
  const steps =
    span > 2 * DAY_SECONDS
      ? [1, 2, 7].map((days) => days * DAY_SECONDS)
      : [1, 2, 5, 10, 30, 60, 180, 360, 720, 1_440].map((minutes) => minutes * 60)
  const axis = { font: `${FONT_PX}px ${token('font')}`, stroke: token('text-3'), gap: 6 }
  const rule = { stroke: token('line'), width: 1 }
  return {
    width,
    height,
    padding: [MARKER_ROOM, 18, 0, 0],
    legend: { show: false },
    cursor: { y: false, points: { show: false }, drag: { x: false, y: false } },
    scales: { x: { range: (plot) => [startOf(times), endOf(plot)] }, y: { range: [0, Math.max(most, ticks.at(-1)!)] } },
    axes: [
      {
        ...axis,
        size: 24,
        space: 56,
        incrs: steps,
        grid: { show: false },
        ticks: { ...rule, size: 4 },
        values: (_, marks) => marks.map(timeLabel),
      },
      {
        ...axis,
        size: 10 + 6.5 * Math.max(...labels.map(({ length }) => length)),
        grid: rule,
        ticks: { show: false },
        splits: ticks,
        values: labels,
      },
    ],
    series: [
      {},
      ...lines.map(({ look }) => ({ ...LOOKS[look](), points: { show: false, size: 4, filter: lonePoints } })),
    ],
    hooks: {
      draw: [(plot) => drawMarkers(plot, props)],
    },
  }
}

/** Failed items are drawn only where there are some, so that a red line always means a loss. */
const columnsOf = ({ lines }: PlotProps) =>
  lines.map(({ look, values }) => (look === 'lost' ? values.map((value) => value || null) : values))

export default function Plot({
  cursor,
  onPick,
  ...given
}: PlotProps & { cursor?: number; onPick: (time: number) => void }) {
  const pick = useCallbackRef(onPick)
  // The area of a loss must not cover a line.
  const lines = given.lines.toSorted((a, b) => Number(b.look === 'lost') - Number(a.look === 'lost'))
  const props = { ...given, lines }
  const { ref, width } = useElementSize<HTMLDivElement>()
  const frame = useRef<HTMLDivElement>(null)
  const plot = useRef<uPlot>(undefined)
  const scheme = useComputedColorScheme()
  const content = JSON.stringify([props.times, columnsOf(props), props.markers])
  useEffect(() => {
    if (!width) return
    // The colours of a new scheme are in the document only after this effect.
    const request = requestAnimationFrame(() => {
      const data: uPlot.AlignedData = [untilNow(props.times, Date.now()), ...columnsOf(props)]
      const drawn = new uPlot(optionsOf(props, width), data, frame.current!)
      drawn.over.addEventListener('pointermove', ({ offsetX }) => setCursor(props.times[drawn.posToIdx(offsetX)]))
      drawn.over.addEventListener('pointerleave', () => setCursor(undefined))
      drawn.over.addEventListener('click', ({ offsetX }) => pick(props.times[drawn.posToIdx(offsetX)]!))
      plot.current?.destroy()
      plot.current = drawn
    })
    return () => cancelAnimationFrame(request)
  }, [content, width, scheme])
  useEffect(() => () => plot.current?.destroy(), [])
  useEffect(() => {
    const drawn = plot.current
    drawn?.setCursor({ left: cursor === undefined ? -10 : drawn.valToPos(Math.min(cursor, endOf(drawn)), 'x'), top: 0 })
  }, [cursor])
  return <div ref={useMergedRef(ref, frame)} />
}
