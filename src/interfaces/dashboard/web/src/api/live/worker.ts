/** Holds the one event stream of this browser and shares it between tabs. */
import type { FromStream, StreamState, ToStream } from './protocol'
import { EventStream } from './stream'

/** A tab that is silent for this long counts as closed. Hidden tabs may run only one timer a minute. */
const TAB_TIMEOUT_MS = 180_000

interface Tab {
  uids: string[]
  spansRegions: boolean
  lastSeenAt: number
}

const tabs = new Map<MessagePort, Tab>()
let state: StreamState = 'connecting'

const broadcast = (message: FromStream) => {
  for (const port of tabs.keys()) port.postMessage(message)
}

const stream = new EventStream({
  events: (events) => broadcast({ type: 'events', events }),
  state: (next) => {
    state = next
    broadcast({ type: 'state', state })
  },
})

function update() {
  const now = Date.now()
  for (const [port, tab] of tabs) if (now - tab.lastSeenAt > TAB_TIMEOUT_MS) tabs.delete(port)
  const open = [...tabs.values()]
  if (open.length)
    stream.watch(
      open.flatMap((tab) => tab.uids),
      open.some((tab) => tab.spansRegions),
    )
  else stream.close()
}

function receive(port: MessagePort, message: ToStream) {
  const { uids = [], spansRegions = false } = (message.type === 'watch' ? message : tabs.get(port)) ?? {}
  tabs.set(port, { uids, spansRegions, lastSeenAt: Date.now() })
  if (message.type === 'disconnect') tabs.delete(port)
  if (message.type === 'restart') stream.restart()
  else update()
}

addEventListener('connect', (event) => {
  const port = (event as MessageEvent).ports[0]!
  port.onmessage = ({ data }: MessageEvent<ToStream>) => receive(port, data)
  port.postMessage({ type: 'state', state } satisfies FromStream)
})
