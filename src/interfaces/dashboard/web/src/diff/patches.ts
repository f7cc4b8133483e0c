/** Reads the unified diffs that a node writes. */
import { pathOf, type Hunk } from './hunks'
import type { DiffLine } from './lines'

/** The changes of one file. */
export interface Patch {
  names: [string, string]
  hunks: Hunk[]
}

const RANGES = /^@@ -(\d+)(?:,(\d+))? \+(\d+)(?:,(\d+))? @@/
const KINDS: Record<string, DiffLine['kind']> = { ' ': 'same', '+': 'added', '-': 'removed' }

/** Reads the hunk after a line of ranges, and removes its lines from the end of `unread`. */
function readLines(ranges: RegExpExecArray, unread: string[]): DiffLine[] {
  let [before = 0, beforeLeft = 0, after = 0, afterLeft = 0] = ranges.slice(1).map((number) => Number(number ?? 1))
  const lines: DiffLine[] = []
  while (unread.length && (beforeLeft > 0 || afterLeft > 0)) {
    const kind = KINDS[unread.at(-1)!.charAt(0)]
    if (!kind && !unread.at(-1)!.startsWith('\\')) break
    const text = unread.pop()!.slice(1)
    if (!kind) continue
    lines.push({
      kind,
      text,
      ...(kind !== 'added' && { before: before++ }),
      ...(kind !== 'removed' && { after: after++ }),
    })
    if (kind !== 'added') beforeLeft--
    if (kind !== 'removed') afterLeft--
  }
  return lines
}

/** Returns the patches in a text, and every other line as a remark. A reviewer must not miss any line. */
export function readPatches(text: string): { patches: Patch[]; remarks: string[] } {
  const patches: Patch[] = []
  const remarks: string[] = []
  const unread = text.split('\n').reverse()
  let lastShown = 0
  for (let line = unread.pop(); line !== undefined; line = unread.pop()) {
    const ranges = RANGES.exec(line)
    const patch = patches.at(-1)
    if (line.startsWith('--- ') && unread.at(-1)?.startsWith('+++ ')) {
      patches.push({ names: [line.slice(4), unread.pop()!.slice(4)], hunks: [] })
      lastShown = 0
    } else if (ranges && patch) {
      const lines = readLines(ranges, unread)
      const first = lines.findIndex(({ kind }) => kind !== 'same')
      patch.hunks.push({ path: pathOf(lines, first), lines, omitted: Math.max(0, Number(ranges[1]) - 1 - lastShown) })
      lastShown = lines.findLast(({ before }) => before)?.before ?? lastShown
    } else if (line && !line.startsWith('\\')) remarks.push(line)
  }
  return { patches, remarks }
}
