/** Samples the metrics of the node while the cluster page is open. */
import { queryOptions } from '@tanstack/react-query'
import { ApiError } from './client'

const EVERY_MS = 2_000
const KEPT = 60

interface Sample {
  at: number
  startedAt: number
  messages: number
  entries: number
  memory: number
  historyLag: number
  commits: number
  commitSeconds: number
}

export interface LoadSeries {
  /** Agent messages per second. */
  messages: number[]
  /** Milliseconds until a change is committed. */
  commit: number[]
  /** Log entries per second. */
  changes: number[]
  /** Bytes. */
  memory: number[]
  /** Age in seconds of the oldest event that is not in Postgres yet. */
  historyLag: number[]
}

const samples: Sample[] = []

/** Sums all series of a metric. */
const total = (text: string, name: string) =>
  [...text.matchAll(new RegExp(`^${name}(?:\\{[^}]*\\})? (\\S+)$`, 'gm'))].reduce(
    (sum, [, value]) => sum + Number(value),
    0,
  )

function rates(of: (from: Sample, to: Sample, seconds: number) => number): number[] {
  return samples.slice(1).map((to, index) => {
    const from = samples[index]!
    return of(from, to, (to.at - from.at) / 1_000)
  })
}

/** Its data is null if a proxy hides `/metrics`. */
export const loadQuery = queryOptions({
  queryKey: ['load'],
  queryFn: async (): Promise<LoadSeries | null> => {
    const response = await fetch('/metrics', { signal: AbortSignal.timeout(5 * EVERY_MS) })
    if (response.status >= 500 || response.status === 429)
      throw new ApiError(response.status, 'metrics', `The node answered ${response.status}.`)
    if (!response.ok || !response.headers.get('Content-Type')?.startsWith('text/plain')) return null
    const text = await response.text()
    const startedAt = total(text, 'process_start_time_seconds')
    // The counters of different processes cannot be compared.
    if (samples.at(-1)?.startedAt !== startedAt) samples.length = 0
    samples.push({
      at: Date.now(),
      startedAt,
      messages: total(text, 'ampora_opamp_frames_received_total'),
      entries: total(text, 'ampora_raft_applied_index'),
      memory: total(text, 'process_resident_memory_bytes'),
      historyLag: total(text, 'ampora_history_lag_seconds'),
      commits: total(text, 'ampora_raft_propose_duration_seconds_count'),
      commitSeconds: total(text, 'ampora_raft_propose_duration_seconds_sum'),
    })
    samples.splice(0, samples.length - KEPT)
    return {
      messages: rates((from, to, seconds) => (to.messages - from.messages) / seconds),
      // Nothing was committed in some intervals: 0 / 0.
      commit: rates(
        (from, to) => ((to.commitSeconds - from.commitSeconds) * 1_000) / (to.commits - from.commits),
      ).filter(Number.isFinite),
      changes: rates((from, to, seconds) => (to.entries - from.entries) / seconds),
      memory: samples.map((sample) => sample.memory),
      historyLag: samples.map((sample) => sample.historyLag),
    }
  },
  refetchInterval: ({ state }) => (state.data === null ? false : EVERY_MS),
})
