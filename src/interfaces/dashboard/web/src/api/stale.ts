/** Remembers whether the latest summary came from a node that knows no leader, in this cluster or in a region. */
import { useSyncExternalStore } from 'react'

const listeners = new Set<() => void>()
let isStale = false

/** Every page polls the summary, so its header speaks for the page. */
export function noteFreshness({ url, ok, headers }: Response) {
  if (!ok || !url.includes('/api/v1/summary')) return
  isStale = headers.has('Ampora-Stale')
  for (const listener of listeners) listener()
}

function subscribe(listener: () => void) {
  listeners.add(listener)
  return () => void listeners.delete(listener)
}

export const useIsStale = () => useSyncExternalStore(subscribe, () => isStale)
