/** Filters and joins the lines of a collector's log. */
import type { LogLine } from '~/api/types'
import { groupBy } from '~/domain/group-by'

export const LEVELS = { All: undefined, Warnings: ['warn', 'error'], Errors: ['error'] }

export interface JoinedLine extends LogLine {
  repeats: number
  /** The time of the first of the equal lines. */
  since: string
}

/** Returns the matching lines, newest first. Equal lines are joined at the place of the newest. */
export function joined(lines: LogLine[], text: string, levels?: string[]): JoinedLine[] {
  const matching = lines.filter(
    (line) => (levels?.includes(line.level) ?? true) && line.message.toLowerCase().includes(text.trim().toLowerCase()),
  )
  const groups = groupBy(matching.toReversed(), (line) => `${line.level} ${line.message}`)
  return [...groups.values()].map((equal) => ({ ...equal[0]!, repeats: equal.length, since: equal.at(-1)!.at }))
}
