/** A connection to `GET /api/v1/events`. It resumes after failures and batches events into four updates a second. */
import { AGENT_KINDS, COMMON_KINDS, type LiveEvent, type StreamState } from './protocol'

/** How many agents one stream can watch. */
const UIDS_MAX = 200
const FLUSH_MS = 250
/** The minimum interval between reconnects that change the watched agents. */
const REOPEN_MS = 1_000
/** The maximum number of objects with pending events. Above it, all queries are refetched. */
const WAITING_MAX = 1_000
const RETRY_MS = 1_000
const RETRY_MAX_MS = 15_000

export interface Sink {
  events: (events: LiveEvent[]) => void
  state: (state: StreamState) => void
}

const idOf = ({ object }: LiveEvent) => String(object.instance_uid ?? object.id ?? object.name ?? '')

export class EventStream {
  private source?: EventSource
  private uids: string[] = []
  /** The agents that the present connection was opened for. */
  private openedFor = ''
  private lastId = ''
  /** Whether a tab needs the events of other clusters, and whether the present connection has them. */
  private spansRegions = false
  private hasRegions = false
  private failures = 0
  private openedAt = -REOPEN_MS
  private readonly waiting = new Map<string, LiveEvent>()
  private flushing?: ReturnType<typeof setTimeout>
  private reopening?: ReturnType<typeof setTimeout>

  constructor(
    private readonly sink: Sink,
    private readonly connect = (url: string) => new EventSource(url),
  ) {}

  /** Replaces the set of watched agents. */
  watch(uids: string[], spansRegions = false) {
    this.spansRegions = spansRegions
    this.uids = [...new Set(uids)].sort().slice(0, UIDS_MAX)
    // A pending retry will use the new set of agents.
    if (this.failures > 0) return
    if (this.source && this.uids.join() === this.openedFor && spansRegions === this.hasRegions)
      clearTimeout(this.reopening)
    else this.reopenIn(Math.max(0, this.openedAt + REOPEN_MS - Date.now()))
  }

  /** Connects without waiting for the backoff, after a user has signed in. */
  restart() {
    if (this.source) return
    this.failures = 0
    this.reopenIn(0)
  }

  close() {
    this.source?.close()
    this.source = undefined
    clearTimeout(this.reopening)
    clearTimeout(this.flushing)
    this.flushing = undefined
  }

  private reopenIn(ms: number) {
    clearTimeout(this.reopening)
    this.reopening = setTimeout(() => this.open(), ms)
  }

  private open() {
    this.source?.close()
    this.openedAt = Date.now()
    const hasOtherAgents = this.openedFor !== this.uids.join()
    this.openedFor = this.uids.join()
    const kinds = this.uids.length ? [...AGENT_KINDS, ...COMMON_KINDS] : COMMON_KINDS
    const query = new URLSearchParams({ kinds: kinds.join() })
    if (this.uids.length) query.set('uids', this.openedFor)
    if (this.spansRegions) query.set('region', '*')
    // The ids of a merged stream have another form.
    if (this.spansRegions !== this.hasRegions) this.lastId = ''
    this.hasRegions = this.spansRegions
    if (this.lastId) query.set('after', this.lastId)
    const source = this.connect(`/api/v1/events?${query}`)
    this.source = source
    source.onopen = () => {
      this.failures = 0
      // Without an event id, changes before this moment may have been missed.
      if (!this.lastId) this.add({ at: '', kind: 'resync', object: {} })
      // The previous stream did not include changes of the agents that are new to this one.
      else if (hasOtherAgents) this.add({ at: '', kind: 'watch', object: {} })
      this.sink.state('open')
    }
    source.onerror = () => {
      // The browser's own retry has no backoff and stops after an error response.
      source.close()
      this.source = undefined
      this.sink.state('lost')
      const wait = Math.min(RETRY_MAX_MS, RETRY_MS * 2 ** this.failures++)
      this.reopenIn(wait * (0.5 + Math.random() / 2))
    }
    for (const kind of kinds) source.addEventListener(kind, (event) => this.receive(event as MessageEvent<string>))
  }

  private receive({ type, data, lastEventId }: MessageEvent<string>) {
    if (lastEventId) this.lastId = lastEventId
    this.add({ at: '', object: {}, ...(JSON.parse(data) as Partial<LiveEvent>), kind: type })
  }

  /** Queues an event. It replaces earlier events about the same object. */
  private add(event: LiveEvent) {
    if (event.kind === 'resync' || this.waiting.size >= WAITING_MAX) {
      this.waiting.clear()
      this.waiting.set('resync', { ...event, kind: 'resync' })
    } else if (!this.waiting.has('resync')) {
      this.waiting.set(`${event.kind.split('.')[0]} ${event.object.region} ${idOf(event)}`, event)
    }
    this.flushing ??= setTimeout(() => this.flush(), FLUSH_MS)
  }

  private flush() {
    this.flushing = undefined
    const events = [...this.waiting.values()]
    this.waiting.clear()
    this.sink.events(events)
  }
}
