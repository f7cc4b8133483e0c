import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import type { LiveEvent, StreamState } from './protocol'
import { EventStream } from './stream'

/** A test double for `EventSource`. */
class Source extends EventTarget {
  onopen?: () => void
  onerror?: () => void
  isClosed = false
  constructor(readonly url: string) {
    super()
  }
  close() {
    this.isClosed = true
  }
  emit(kind: string, object: object, id = '') {
    const data = JSON.stringify({ at: 'now', kind, object })
    this.dispatchEvent(new MessageEvent(kind, { data, lastEventId: id }))
  }
}

let sources: Source[]
let batches: LiveEvent[][]
let states: StreamState[]
let stream: EventStream

const last = () => sources.at(-1)!
const query = () => new URL(last().url, 'http://node').searchParams

beforeEach(() => {
  vi.useFakeTimers()
  ;[sources, batches, states] = [[], [], []]
  const sink = {
    events: (events: LiveEvent[]) => batches.push(events),
    state: (state: StreamState) => states.push(state),
  }
  stream = new EventStream(sink, (url) => {
    sources.push(new Source(url))
    return last() as unknown as EventSource
  })
})
afterEach(() => vi.useRealTimers())

function open(...uids: string[]) {
  stream.watch(uids)
  vi.advanceTimersByTime(1_000)
  last().onopen?.()
  vi.advanceTimersByTime(250)
  batches = []
}

describe('the event stream', () => {
  it('merges what happens to one object into four updates a second', () => {
    open('a')
    for (let version = 1; version <= 500; version++) {
      last().emit('agent.changed', { instance_uid: 'a', version })
      last().emit('agent.changed', { instance_uid: 'b', version })
      vi.advanceTimersByTime(2)
    }
    vi.advanceTimersByTime(250)
    expect(batches.length).toBeLessThanOrEqual(5)
    expect(batches.at(-1)!.map(({ object }) => object.version)).toEqual([500, 500])
  })

  it('resumes after an error, and waits longer each time', () => {
    open('a')
    last().emit('agent.changed', { instance_uid: 'a' }, '41')
    for (let attempt = 0; attempt < 8; attempt++) {
      last().onerror?.()
      vi.advanceTimersByTime(30_000)
    }
    expect(query().get('after')).toBe('41')
    expect(states.filter((state) => state === 'lost')).toHaveLength(8)
    const attempts = sources.length
    last().onerror?.()
    vi.advanceTimersByTime(7_000)
    expect(sources).toHaveLength(attempts)
  })

  it('requests a resync if it cannot resume', () => {
    open('a')
    last().onerror?.()
    vi.advanceTimersByTime(30_000)
    last().onopen?.()
    vi.advanceTimersByTime(250)
    expect(batches.at(-1)!.map(({ kind }) => kind)).toEqual(['resync'])
  })

  it('reads everything again instead of keeping more than it can', () => {
    open()
    for (let name = 0; name < 5_000; name++) last().emit('group.changed', { name })
    vi.advanceTimersByTime(250)
    expect(batches.at(-1)!.map(({ kind }) => kind)).toEqual(['resync'])
  })

  it('is reopened for other agents at most once a second, and not for the same', () => {
    open('a')
    for (let row = 0; row < 50; row++) stream.watch([`${row}`])
    stream.watch(['b', 'c'])
    vi.advanceTimersByTime(1_000)
    expect(sources).toHaveLength(2)
    expect(query().get('uids')).toBe('b,c')
    expect(sources[0]!.isClosed).toBe(true)
    stream.watch([])
    stream.watch(['c', 'b'])
    vi.advanceTimersByTime(5_000)
    expect(sources).toHaveLength(2)
  })

  it('asks for no events of agents while none is shown', () => {
    open()
    expect(query().get('kinds')).not.toContain('agent.')
    expect(query().has('uids')).toBe(false)
  })
})
