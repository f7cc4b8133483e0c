/** Applies events to queries: agent rows are updated in place, and other data is refetched. */
import type { QueryClient, QueryKey } from '@tanstack/react-query'
import { regionsQuery } from '../regions'
import { IS_ALL, SCOPE } from '../scope'
import type { AgentRow } from '../types'
import type { LiveEvent } from './protocol'

/** The queries that an event invalidates, by the prefix of its kind. */
const INVALIDATED_BY: Record<string, QueryKey[]> = {
  configuration: [['configurations'], ['timeline']],
  group: [
    ['groups'],
    ['agents'],
    ['configurations', 'list'],
    ['configurations', 'one'],
    ['samples'],
    ['secrets'],
    ['policies'],
    ['timeline'],
  ],
  watch: [['agents']],
  region: [SCOPE ? [] : ['regions']],
  rollout: [['rollouts'], ['groups'], ['configurations', 'list'], ['configurations', 'one'], ['timeline']],
  change_request: [['change-requests'], ['summary'], ['timeline']],
  dispatch: [['dispatches'], ['timeline']],
  node: [['cluster'], ['timeline']],
  leader: [['cluster'], ['timeline']],
  summary: [['summary'], ['timeline'], ['groups', 'list'], ['groups', 'one'], ['agents', 'counts'], ['agents', 'page']],
}

/** Queries that cost the node more, or that change all the time in a large fleet. */
const SLOW_MS = 4_000
const FAST_MS = 1_000
const delayOf = ([topic, part]: QueryKey) =>
  topic === 'timeline' || ['agents page', 'agents counts', 'groups list', 'groups one'].includes(`${topic} ${part}`)
    ? SLOW_MS
    : FAST_MS

interface Rows {
  items: AgentRow[]
}

/** Updates all rows of a batch at once, because every update compares the whole page. */
function changeRows(client: QueryClient, rows: Map<string, AgentRow>) {
  const changed = (old: AgentRow) => {
    const row = rows.get(old.instance_uid)
    if (!row || (IS_ALL && row.region !== old.region)) return old
    // An event omits the summary of an error that has none, and the old one must not remain.
    return { ...old, ...row, error_summary: row.error_summary, labels: old.labels }
  }
  client.setQueriesData<Rows>({ queryKey: ['agents', 'page'] }, (page) =>
    page?.items.some((old) => rows.has(old.instance_uid)) ? { ...page, items: page.items.map(changed) } : undefined,
  )
}

/** Applies events to the queries of one tab. */
export class Refresher {
  private readonly due = new Map<string, ReturnType<typeof setTimeout>>()

  constructor(private readonly client: QueryClient) {}

  apply(events: LiveEvent[]) {
    const rows = new Map<string, AgentRow>()
    const own = this.client.getQueryData(regionsQuery.queryKey)?.cluster
    for (const { kind, object } of events) {
      const topic = kind.split('.')[0] ?? ''
      // The tabs share one stream, which may span more clusters than this tab shows.
      const isShown = IS_ALL || (object.region ?? own) === (SCOPE ?? own)
      if (!isShown && topic !== 'region' && kind !== 'resync') continue
      if (kind === 'resync') this.refresh([])
      else if (topic !== 'agent') for (const key of INVALIDATED_BY[topic] ?? []) this.refresh(key)
      else {
        const row = object as unknown as AgentRow
        if (kind !== 'agent.forgotten') rows.set(row.instance_uid, row)
        const key = ['agents', row.instance_uid]
        if (this.client.getQueryState(key)) this.refresh(key)
      }
    }
    if (!rows.size) return
    changeRows(this.client, rows)
    // Events carry no labels.
    this.refresh(['agents', 'page'])
  }

  /** Schedules one refetch, however many events need it. */
  private refresh(key: QueryKey) {
    const name = JSON.stringify(key)
    if (!this.due.has(name))
      this.due.set(
        name,
        setTimeout(() => this.run(name, key), delayOf(key)),
      )
  }

  private run(name: string, key: QueryKey) {
    this.due.delete(name)
    // A pending response may be older than the event, so the refetch waits for it. Restarting the request would
    // never end where answers take longer than events.
    if (this.client.isFetching({ queryKey: key })) return this.refresh(key)
    // A hidden tab refetches when it becomes visible.
    void this.client.invalidateQueries({ queryKey: key, refetchType: document.hidden ? 'none' : 'active' })
  }

  close() {
    for (const timer of this.due.values()) clearTimeout(timer)
    this.due.clear()
  }
}
