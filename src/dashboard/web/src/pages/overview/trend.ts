import type { TrendPoint } from '~/api/types'

export const WIDTH = 320
export const HEIGHT = 56

/** The minimum scale, so that one agent of a small fleet does not fill the chart. */
const SCALE_MIN = 5

const problemCount = ({ unhealthy, disconnected }: TrendPoint) => unhealthy + disconnected

/** Two stacked areas: unhealthy agents and disconnected agents. */
export function trendOf(points: TrendPoint[]) {
  const worst = points.reduce((most, point) => (problemCount(point) > problemCount(most) ? point : most), points[0]!)
  const scale = Math.max(SCALE_MIN, problemCount(worst)) * 1.1
  const x = (index: number) => (index / Math.max(1, points.length - 1)) * WIDTH
  const y = (value: number) => HEIGHT - (value / scale) * HEIGHT
  const area = (top: (point: TrendPoint) => number) =>
    `M0 ${HEIGHT}L${points.map((point, index) => `${x(index).toFixed(1)} ${y(top(point)).toFixed(1)}`).join('L')}L${WIDTH} ${HEIGHT}Z`
  return { worst, most: problemCount(worst), all: area(problemCount), unhealthy: area((point) => point.unhealthy) }
}
