/** Turns the series of the API into the columns and axes of a chart. Times are seconds since 1970. */
import type { FlowPoint, FlowSeries } from '~/api/types'

export type Values = (number | null)[]

/** A point stands at the end of its period, so that a line moves after the marker of the change that moved it. */
const periodOf = ({ at }: FlowPoint, step: number) => (Math.floor(Date.parse(at) / 1_000 / step) + 1) * step

/** Returns the end of every period from the first point of any series to the last, including those without a point. */
export function timesOf(...series: FlowSeries[]): number[] {
  const step = Math.max(1, ...series.map(({ step_seconds }) => step_seconds))
  const periods = series.flatMap(({ points }) => points.map((point) => periodOf(point, step)))
  if (!periods.length) return []
  const first = Math.min(...periods)
  return Array.from({ length: (Math.max(...periods) - first) / step + 1 }, (_, index) => first + index * step)
}

/** Returns the times at which the points are drawn. The last period may still run, and its point then stands at now. */
export const untilNow = (times: number[], nowMs: number) =>
  times.map((time, index) =>
    index === times.length - 1 ? Math.min(time, Math.max(nowMs / 1_000, (times[index - 1] ?? 0) + 1)) : time,
  )

/** Returns one value for each time. A period without a point is a gap, and not a zero. */
export function valuesOf(series: FlowSeries, times: number[], value: (point: FlowPoint) => number | null): Values {
  const step = times.length > 1 ? times[1]! - times[0]! : Math.max(1, series.step_seconds)
  const known = new Map(series.points.map((point) => [periodOf(point, step), value(point)]))
  return times.map((time) => known.get(time) ?? null)
}

/** Returns up to four round marks from zero. The last may lie a little below `most`, as 100 % does below 104 %. */
export function ticksOf(most: number, base: 2 | 10 = 10): number[] {
  const top = most / 1.1 || 1
  const power = base ** Math.floor(Math.log(top / 3) / Math.log(base))
  const step = (base === 2 ? [1, 2] : [1, 2, 5, 10]).map((factor) => factor * power).find((size) => size * 3 >= top)!
  return Array.from({ length: Math.ceil(top / step) + 1 }, (_, index) => Number((index * step).toPrecision(12)))
}
