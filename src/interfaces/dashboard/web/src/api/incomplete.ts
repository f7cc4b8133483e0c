/** Remembers the regions that were missing from the latest answer of each call. A slow region is still "reachable". */
import { useSyncExternalStore } from 'react'
import type { MissingRegion } from './types'

/** Longer than the slowest refresh, so that only calls of pages that were left expire. */
const KEPT_MS = 70_000

const byCall = new Map<string, { at: number; regions: MissingRegion[] }>()
const listeners = new Set<() => void>()
let missing: MissingRegion[] = []

export function noteAnswer(url: string, data: unknown) {
  const regions = (data as { incomplete?: MissingRegion[] } | undefined)?.incomplete
  if (!regions) return
  byCall.set(new URL(url).pathname, { at: Date.now(), regions })
  for (const [call, { at }] of byCall) if (Date.now() - at > KEPT_MS) byCall.delete(call)
  missing = [...byCall.values()].flatMap((call) => call.regions)
  for (const listener of listeners) listener()
}

function subscribe(listener: () => void) {
  listeners.add(listener)
  return () => void listeners.delete(listener)
}

export const useMissingRegions = () => useSyncExternalStore(subscribe, () => missing)
