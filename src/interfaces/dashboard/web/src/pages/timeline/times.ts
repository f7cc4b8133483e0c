/** The span that the chart shows, and the part of it that the list shows. Times are milliseconds since 1970. */

const MINUTE = 60_000
const HOUR = 60 * MINUTE

export const RANGES = [
  { key: '1h', label: '1\u00a0h', length: HOUR, words: 'hour' },
  { key: '6h', label: '6\u00a0h', length: 6 * HOUR, words: '6 hours' },
  { key: '24h', label: '24\u00a0h', length: 24 * HOUR, words: '24 hours' },
  { key: '7d', label: '7\u00a0d', length: 168 * HOUR, words: '7 days' },
] as const

export interface Span {
  from: number
  to: number
}

const parsed = (text = '') => Date.parse(text) || undefined

export const printTime = (time: number) => new Date(time).toISOString().replace(/\.\d+/, '')

/** Reads the times of an address. A link names only its choice, and gets the smallest range that shows it. */
export function timesIn(search: { since?: string; until?: string; range?: string; end?: string }, nowMs: number) {
  const now = Math.ceil(nowMs / MINUTE) * MINUTE
  const [since, until] = [parsed(search.since), parsed(search.until)]
  const length = since ? (until ?? now) - since : 0
  const range =
    RANGES.find(({ key }) => key === search.range) ?? RANGES.find((one) => one.length >= length) ?? RANGES[3]
  const chosen = since || until ? { from: since ?? until! - range.length, to: until ?? now } : undefined
  const middle = chosen ? (chosen.from + chosen.to) / 2 : now
  // A choice at the left edge of the chart must not move the chart when the next minute begins.
  const isEarlier = chosen && (search.range ? middle : chosen.from) < now - range.length
  const centred = isEarlier ? Math.max(chosen.to, middle + range.length / 2) : now
  const to = Math.min(now, parsed(search.end) ?? centred)
  return { range, chosen, shown: { from: to - range.length, to }, isLive: to === now }
}

/** Returns the third of a span that lies around a time. */
export function thirdAround(time: number, { from, to }: Span): Span {
  const length = (to - from) / 3
  const start = Math.min(to - length, Math.max(from, time - length / 2))
  return { from: start, to: start + length }
}

/** Widens a span to whole minutes. */
export const inMinutes = ({ from, to }: Span): Span => ({
  from: Math.floor(from / MINUTE) * MINUTE,
  to: Math.ceil(to / MINUTE) * MINUTE,
})

/** Returns at most `most` round local times within a span. */
export function marksIn({ from, to }: Span, most: number) {
  const steps = [5, 10, 15, 30, 60, 120, 180, 360, 720, 1_440, 2_880].map((minutes) => minutes * MINUTE)
  const step = steps.find((one) => (to - from) / one <= most) ?? steps.at(-1)!
  const offset = new Date(to).getTimezoneOffset() * MINUTE
  const first = Math.ceil((from - offset) / step) * step + offset
  return Array.from({ length: Math.ceil((to - first) / step) }, (_, index) => first + index * step)
}
