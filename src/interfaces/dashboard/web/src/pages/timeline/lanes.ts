/** The changes, rollouts and incidents of each group within a span. */
import type { Incident, Rollout, TimelineEvent } from '~/api/types'
import { severityTone } from '~/domain/incidents'
import { rolloutName } from '~/domain/rollout'
import type { Tone } from '~/domain/tones'
import type { Span } from './times'

const LANES_MAX = 6

export interface Lane {
  group: string
  spans: (Span & { tone: Tone; title: string })[]
  changes: TimelineEvent[]
}

/** Only groups with events get a lane, and those with incidents come first. */
export function lanesOf(shown: Span, incidents: Incident[], rollouts: Rollout[], changes: TimelineEvent[]): Lane[] {
  const span = (since: string, until: string | null) => ({
    from: Date.parse(since),
    to: until ? Date.parse(until) : Infinity,
  })
  const spans = [
    ...incidents.flatMap((one) =>
      one.groups.map((group) => ({ group, ...span(one.since, one.until), tone: severityTone(one), title: one.title })),
    ),
    ...rollouts.map((one) => ({
      group: one.group,
      ...span(one.started_at, one.ended_at),
      tone: 'busy' as Tone,
      title: rolloutName(one),
    })),
  ].filter(({ from, to }) => from < shown.to && to > shown.from)
  const groups = new Set([...spans, ...changes].flatMap(({ group }) => group ?? []))
  return [...groups].slice(0, LANES_MAX).map((group) => ({
    group,
    // The worst is drawn last, on top.
    spans: spans.filter((one) => one.group === group).reverse(),
    changes: changes.filter((one) => one.group === group),
  }))
}
