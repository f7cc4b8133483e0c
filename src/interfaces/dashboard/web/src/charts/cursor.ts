/** The time that the user points at. All charts of a page share it. */
import { useSyncExternalStore } from 'react'

let cursor: number | undefined
const listeners = new Set<() => void>()

export function setCursor(time: number | undefined) {
  cursor = time
  for (const listener of listeners) listener()
}

function subscribe(listener: () => void) {
  listeners.add(listener)
  return () => {
    listeners.delete(listener)
    if (!listeners.size) cursor = undefined
  }
}

export const useCursor = () => useSyncExternalStore(subscribe, () => cursor)
