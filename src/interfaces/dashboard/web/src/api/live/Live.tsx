import { useQueryClient } from '@tanstack/react-query'
import { createContext, use, useCallback, useEffect, useMemo, useRef, useState, type ReactNode } from 'react'
import { SCOPE } from '../scope'
import { Refresher } from './apply'
import { connectLive, type Connection } from './connect'
import type { StreamState } from './protocol'

interface LiveValue {
  state: StreamState
  watch: (uids: string[]) => void
}

const WITHOUT_STREAM_MS = 5_000

const LiveContext = createContext<LiveValue>({ state: 'connecting', watch: () => {} })

/** Keeps queries current while `isOn`, that is, while a user is signed in. */
export function Live({ isOn, children }: { isOn: boolean; children: ReactNode }) {
  const client = useQueryClient()
  const [state, setState] = useState<StreamState>('connecting')
  const connection = useRef<Connection>(null)
  const wanted = useRef<string[]>([])

  useEffect(() => {
    if (!isOn) return
    const refresher = new Refresher(client)
    const opened = connectLive({ events: (events) => refresher.apply(events), state: setState })
    connection.current = opened
    opened.restart()
    opened.watch(wanted.current, Boolean(SCOPE))
    // A hidden tab needs no agent events. A tab restored from the back-forward cache must register again.
    const updateWatch = () => opened.watch(document.hidden ? [] : wanted.current, Boolean(SCOPE))
    addEventListener('pageshow', updateWatch)
    document.addEventListener('visibilitychange', updateWatch)
    return () => {
      removeEventListener('pageshow', updateWatch)
      document.removeEventListener('visibilitychange', updateWatch)
      refresher.close()
      opened.close()
    }
  }, [client, isOn])

  // Active queries are polled while the stream is lost, and refetched once when it returns.
  const [wasLost, setWasLost] = useState(false)
  if (state === 'lost' && !wasLost) setWasLost(true)
  useEffect(() => {
    if (!isOn || !wasLost || state === 'connecting') return
    // Pending requests are not restarted, because a slow node would never complete one.
    const refresh = () =>
      void client.invalidateQueries({ refetchType: document.hidden ? 'none' : 'active' }, { cancelRefetch: false })
    refresh()
    if (state === 'open') return setWasLost(false)
    const timer = setInterval(refresh, WITHOUT_STREAM_MS)
    return () => clearInterval(timer)
  }, [client, wasLost, isOn, state])

  const watch = useCallback((uids: string[]) => {
    wanted.current = uids
    connection.current?.watch(uids, Boolean(SCOPE))
  }, [])
  const value = useMemo(() => ({ state, watch }), [state, watch])
  return <LiveContext value={value}>{children}</LiveContext>
}

export const useStreamState = () => use(LiveContext).state

/** Subscribes to events of these agents while the component is mounted. */
export function useWatchedAgents(uids: string[]) {
  const { watch } = use(LiveContext)
  const wanted = uids.join()
  useEffect(() => {
    watch(wanted ? wanted.split(',') : [])
    return () => watch([])
  }, [watch, wanted])
}
