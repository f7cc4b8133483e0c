import type { TrendPoint } from '~/api/types'

export const WIDTH = 320
export const HEIGHT = 56

/** The tops that the scale can have, in percent of the fleet. The least keeps a few agents from filling the chart. */
const SCALES = [10, 25, 50, 100]

const problemCount = ({ unhealthy, disconnected }: TrendPoint) => unhealthy + disconnected

/** Two stacked areas: the shares of unhealthy and of disconnected agents. */
export function trendOf(points: TrendPoint[]) {
  const worst = points.reduce((most, point) => (problemCount(point) > problemCount(most) ? point : most), points[0]!)
  const percentOf = (point: TrendPoint, agents: number) => (100 * agents) / (point.healthy + problemCount(point) || 1)
  const highest = Math.max(...points.map((point) => percentOf(point, problemCount(point))))
  const scale = SCALES.find((top) => top >= highest) ?? 100
  const x = (index: number) => (index / Math.max(1, points.length - 1)) * WIDTH
  const y = (value: number) => HEIGHT - (value / scale) * HEIGHT
  const area = (top: (point: TrendPoint) => number) =>
    `M0 ${HEIGHT}L${points.map((point, index) => `${x(index).toFixed(1)} ${y(percentOf(point, top(point))).toFixed(1)}`).join('L')}L${WIDTH} ${HEIGHT}Z`
  return {
    scale,
    worst,
    most: problemCount(worst),
    all: area(problemCount),
    unhealthy: area((point) => point.unhealthy),
  }
}
