/** The changes of one agent's version. */
import type { HistoryItem, RevisionMarker, Rollout } from '~/api/types'

/** A history event about the agent's configuration. */
export type StatusEvent = Pick<HistoryItem, 'at' | 'kind' | 'body'>

/** A stuck exporter shows in the second report after a restart, so an earlier change is no likely cause of a loss. */
const CAUSE_MS = 180_000

/** Returns the change that was made shortly before a loss began. */
export const changeBefore = (markers: RevisionMarker[], losingSince: string | null) =>
  markers.findLast(({ at }) => {
    const delay = Date.parse(losingSince ?? '') - Date.parse(at)
    return delay >= 0 && delay < CAUSE_MS
  })

/**
 * Adds the versions that an agent has applied to the markers of its flow, which cover only its latest rollout. Events
 * contain hashes, and the rollouts of the agent's group name them. The result may name a change twice.
 */
export function withApplied(markers: RevisionMarker[], events: StatusEvent[], rollouts: Rollout[]): RevisionMarker[] {
  const known = rollouts.flatMap(({ id, group, from, to }) =>
    (from ? [to, from] : [to]).map((version) => ({ rollout: id, group, to: version })),
  )
  const applied = events
    .toSorted(byTime)
    .flatMap(({ at, kind, body }) =>
      kind === 'config_status' && body.status === 'applied'
        ? { at, change: known.find(({ to }) => to.hash === body.hash) }
        : [],
    )
  const earlier = applied.flatMap(({ at, change }, index) =>
    change ? { ...change, at, from: applied[index - 1]?.change?.to ?? null } : [],
  )
  return [...earlier, ...markers].sort(byTime)
}

const byTime = (a: { at: string }, b: { at: string }) => Date.parse(a.at) - Date.parse(b.at)
