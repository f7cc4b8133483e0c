import { getRouteApi } from '@tanstack/react-router'
import { VOLUME_BY } from '~/api/flow'
import { SIGNALS } from '~/domain/flow'

const route = getRouteApi('/flow')

export const RANGES = [
  { label: 'Now', since: undefined, period: 'last hour' },
  { label: '1\u00a0h', since: '1h', period: 'last hour' },
  { label: '24\u00a0h', since: '24h', period: 'last 24 hours' },
  { label: '7\u00a0d', since: '7d', period: 'last 7 days' },
] as const

/** Reads and changes the signal, the range, the focus and the rows of volume in the URL. */
export function useView() {
  const search = route.useSearch()
  const navigate = route.useNavigate()
  return {
    signal: SIGNALS.find((signal) => signal === search.signal),
    range: RANGES.find(({ since }) => since === search.range) ?? RANGES[0],
    /** The name of a group or a destination. */
    focus: search.focus,
    by: VOLUME_BY.find((by) => by === search.by) ?? VOLUME_BY[0],
    change: (next: typeof search) =>
      void navigate({ search: (before) => ({ ...before, ...next }), replace: true, resetScroll: false }),
  }
}
