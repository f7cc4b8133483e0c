/** Messages between tabs and the worker that holds the event stream. */

/** `data` of an event of `GET /api/v1/events`. */
export interface LiveEvent {
  at: string
  kind: string
  object: Record<string, unknown>
}

/** `lost` means that the stream is disconnected and will be retried. */
export type StreamState = 'connecting' | 'open' | 'lost'

export type ToStream =
  /** The agents that this tab displays and needs events for, and whether it shows other clusters. */
  | { type: 'watch'; uids: string[]; spansRegions: boolean }
  /** A heartbeat, by which the worker detects closed tabs. */
  | { type: 'alive' }
  /** A user signed in. */
  | { type: 'restart' }
  | { type: 'disconnect' }

export type FromStream = { type: 'events'; events: LiveEvent[] } | { type: 'state'; state: StreamState }

/** Every kind that the dashboard listens to, apart from those of single agents. */
export const COMMON_KINDS = [
  'configuration.created',
  'configuration.deleted',
  'group.changed',
  'group.deleted',
  'rollout.changed',
  'change_request.changed',
  'dispatch.changed',
  'node.changed',
  'leader.changed',
  'region.changed',
  'summary.changed',
  'resync',
]
export const AGENT_KINDS = ['agent.connected', 'agent.disconnected', 'agent.changed', 'agent.forgotten']
