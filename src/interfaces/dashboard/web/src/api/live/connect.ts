/** Connects a tab to the event stream, through the shared worker if the browser supports it. */
import type { FromStream, ToStream } from './protocol'
import { EventStream, type Sink } from './stream'

const ALIVE_MS = 30_000

export interface Connection {
  watch: (uids: string[], spansRegions: boolean) => void
  restart: () => void
  close: () => void
}

function throughWorker(sink: Sink): Connection {
  const worker = new SharedWorker(new URL('./worker.ts', import.meta.url), { type: 'module', name: 'ampora-events' })
  const post = (message: ToStream) => worker.port.postMessage(message)
  worker.port.onmessage = ({ data }: MessageEvent<FromStream>) =>
    data.type === 'events' ? sink.events(data.events) : sink.state(data.state)
  // The worker's script did not load, so the page falls back to polling.
  worker.onerror = () => sink.state('lost')
  const alive = setInterval(() => post({ type: 'alive' }), ALIVE_MS)
  const disconnect = () => post({ type: 'disconnect' })
  addEventListener('pagehide', disconnect)
  return {
    watch: (uids, spansRegions) => post({ type: 'watch', uids, spansRegions }),
    restart: () => post({ type: 'restart' }),
    close: () => {
      clearInterval(alive)
      removeEventListener('pagehide', disconnect)
      disconnect()
    },
  }
}

export const connectLive = (sink: Sink): Connection =>
  'SharedWorker' in globalThis ? throughWorker(sink) : new EventStream(sink)
