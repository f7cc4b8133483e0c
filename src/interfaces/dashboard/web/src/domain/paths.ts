/** The paths of lines and areas in a drawing. A missing point is a gap. */

export type Point = [x: number, y: number]

function runsOf(points: (Point | null)[]) {
  const runs: Point[][] = []
  for (const [index, point] of points.entries()) {
    if (point && !points[index - 1]) runs.push([])
    if (point) runs.at(-1)!.push(point)
  }
  return runs
}

export const linePath = (points: (Point | null)[]) =>
  runsOf(points)
    .map((run) => `M${run.join('L')}h0`)
    .join('')

/** Returns the area between a line and the height `base`. */
export const areaPath = (points: (Point | null)[], base: number) =>
  runsOf(points)
    .map((run) => `M${run.join('L')}V${base}H${run[0]![0]}z`)
    .join('')
