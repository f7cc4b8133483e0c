import type { Activity } from '~/api/types'
import { versionName } from './format'
import { parseSource } from './parts'
import type { Tone } from './tones'

interface Assigned {
  configuration: string
  version: number
  parts?: string[]
}
interface GroupState {
  assignment?: { next?: Assigned | null; settled?: Assigned | null } | null
  selector?: string
  priority?: number
  pace?: string
  plan?: unknown
  telemetry?: unknown
  approval?: unknown
  temporary_parts?: unknown
}

/** Reads the version of a group from its state in an audit record. */
function assigned(state: unknown) {
  const assignment = (state as GroupState | null | undefined)?.assignment
  const version = assignment?.next ?? assignment?.settled
  return version ? { ...version, name: version.configuration } : undefined
}

const runs = (state: unknown) => versionName(assigned(state))

/** Returns the old and the new version of an entry that saves a version, or that gives a group another one. */
export function versionsChanged({ action, target, before, after }: Activity) {
  if (action === 'version.create') {
    const to = parseSource(target)
    return to.version > 1 ? { from: { ...to, version: to.version - 1 }, to } : undefined
  }
  const [from, to] = [assigned(before), assigned(after)]
  return from && to && versionName(from) !== versionName(to) ? { from, to } : undefined
}

/** Formats a state of an audit record as one line for each value. Hashes and revisions tell a reader nothing. */
export function stateText(state: unknown, path = ''): string {
  if (state === null || state === undefined) return ''
  if (typeof state !== 'object') return `${path}: ${state}\n`
  const fields = Object.entries(state).filter(([name]) => !/^revision$|(^|_)hash$/.test(name))
  return fields.map(([name, value]) => stateText(value, path ? `${path}.${name}` : name)).join('')
}

const nameIn = (state: unknown) => (state as { name?: string } | null | undefined)?.name

/** Describes a change of a group. Only administrators get the details from `before` and `after`. */
function groupChange({ before, after, target }: Activity): string {
  if (before === undefined || after === undefined) return `changed group ${target}`
  if (!before) return `created group ${target}`
  const [from, to] = [runs(before), runs(after)]
  if (from !== to) return to ? `assigned ${to} to ${target}` : `took ${from} away from ${target}`
  const [old, now] = [before as GroupState, after as GroupState]
  if (JSON.stringify(old.selector) !== JSON.stringify(now.selector)) return `changed who belongs to ${target}`
  if (JSON.stringify(old.temporary_parts) !== JSON.stringify(now.temporary_parts))
    return `changed the temporary parts of ${target}`
  if (old.telemetry !== now.telemetry) return `switched the telemetry of ${target}`
  if (old.approval !== now.approval) return `changed the approval setting of ${target}`
  if (old.priority !== now.priority) return `changed the priority of ${target}`
  if (JSON.stringify([old.pace, old.plan]) !== JSON.stringify([now.pace, now.plan]))
    return `changed the rollout plan of ${target}`
  return `changed group ${target}`
}

/** Changes, as the rest of a sentence that begins with its actor. */
const CHANGES: Record<string, (entry: Activity) => string> = {
  'group.put': groupChange,
  'group.delete': ({ target }) => `deleted group ${target}`,
  'group.lift': ({ target }) => `lifted the quarantine in ${target}`,
  'group.revert': ({ target, after }) => `reverted ${target}${runs(after) ? ` to ${runs(after)}` : ''}`,
  'change.now': ({ target }) => `skipped the plan of ${target} in an emergency`,
  'change.emergency': ({ target }) => `skipped the approval of ${target} in an emergency`,
  'change_request.open': ({ target }) => `opened change request ${target}`,
  'change_request.approve': ({ target }) => `approved change request ${target}`,
  'change_request.reject': ({ target }) => `rejected change request ${target}`,
  'change_request.withdraw': ({ target }) => `withdrew change request ${target}`,
  'change.expected_drop': ({ target }) => `declared that ${target} drops data on purpose`,
  'version.create': ({ target }) => `saved ${target}`,
  'configuration.delete': ({ target }) => `deleted configuration ${target}`,
  'secret.put': ({ target }) => `set secret ${target}`,
  'secret.delete': ({ target }) => `deleted secret ${target}`,
  'secrets_key.create': () => 'created the secrets key',
  'secrets_key.export': () => 'exported the secrets key',
  'secrets_key.rotate': () => 'rotated the secrets key',
  'dispatch.create': dispatched,
  'dispatch.cancel': ({ target }) => `cancelled dispatch ${target}`,
  'rollout.start': ({ target, after }) => `started the rollout of ${runs(after) ?? 'a version'} to ${target}`,
  'rollout.advance': ({ target }) => `advanced the rollout of ${target}`,
  'rollout.cancel': ({ target }) => `cancelled the rollout of ${target}`,
  'rollout.pause': ({ target }) => `paused the rollout of ${target}`,
  'rollout.resume': ({ target }) => `resumed the rollout of ${target}`,
  'rollout.rollback': ({ target }) => `rolled back ${target}`,
  'rollout.replace': ({ target }) => `replaced the open rollout of ${target}`,
  'rollout.take_over': ({ target }) => `took over rollout ${target} from another cluster`,
  'region.invite': ({ target }) => `invited cluster ${target}`,
  'region.accept': ({ target }) => `accepted the invitation for ${target}`,
  'region.revoke': ({ target }) => `ended the access of cluster ${target}`,
  'region.add': ({ target }) => `added region ${target}`,
  'region.remove': ({ target }) => `removed region ${target}`,
  'region.send_version': ({ target }) => `sent a configuration to ${target}`,
  'notification.put': ({ target }) => `saved notification ${target}`,
  'notification.delete': ({ target }) => `deleted notification ${target}`,
  'agent.label': ({ target }) => `changed the labels of ${target}`,
  'agent.stream_logs': ({ target }) => `switched the log stream of ${target}`,
  'agent.forget': ({ target }) => `removed agent ${target}`,
  'agent.revoke': ({ target }) => `revoked ${target}`,
  'agent.reset_credential': ({ target }) => `reset the credential of ${target}`,
  'node.join': ({ target, after }) => `let node ${nameIn(after) ?? target} join`,
  'join_token.create': () => 'created a join token',
  'join_token.delete': () => 'revoked a join token',
  'node.promote': ({ target }) => `made node ${target} a voter`,
  'node.demote': ({ target }) => `made node ${target} a learner`,
  'node.remove': ({ target }) => `removed node ${target}`,
  'leader.transfer': () => 'transferred the leadership',
  'feature_level.set': () => 'raised the feature level',
  'cluster.restore': ({ target }) => `restored the cluster from ${target}`,
  'cluster.recover': ({ target }) => `rebuilt the cluster from ${target}`,
  'snapshot.take': () => 'took a backup',
  'snapshot.read': () => 'downloaded a backup',
  'agent.read_raw': ({ target }) => `read agent ${target} unredacted`,
  'configuration.read_raw': ({ target }) => `read ${target} unredacted`,
  'session.create': () => 'signed in',
  'session.delete': () => 'signed out',
  'session.link': () => 'created a login link',
  'session.refuse': () => 'lost access at the identity provider',
  'role_binding.put': ({ target }) => `set role binding ${target}`,
  'role_binding.delete': ({ target }) => `deleted role binding ${target}`,
  'team.put': ({ target }) => `saved team ${target}`,
  'team.delete': ({ target }) => `deleted team ${target}`,
  'person.delete': ({ before }) => `removed ${nameIn(before) ?? 'a person'}`,
  'token.create': ({ after, target }) => `created API token ${nameIn(after) ?? target}`,
  'token.put': ({ after, target }) => `set API token ${nameIn(after) ?? target}`,
  'token.delete': ({ before, target }) => `revoked API token ${nameIn(before) ?? target}`,
  'authority.create': () => 'created the authority for agents',
  'authority.rotate': () => 'replaced the authority for agents',
  'enrollment_rule.put': ({ target }) => `saved enrollment rule ${target}`,
  'enrollment_rule.delete': ({ target }) => `deleted enrollment rule ${target}`,
  'enrollment_token.create': ({ after, target }) => `created enrollment token ${nameIn(after) ?? target}`,
  'enrollment_token.delete': ({ before, target }) => `revoked enrollment token ${nameIn(before) ?? target}`,
}

/** Events of the fleet, which have no actor. */
const EVENTS: Record<string, { text: (target: string, entry: Activity) => string; tone: Tone }> = {
  'group.quarantined': {
    text: (target, { before }) => `${runs(before) ?? 'The new version'} was quarantined in ${target}`,
    tone: 'warn',
  },
  'rollout.stage_opened': { text: (target) => `A stage of ${target} opened`, tone: 'busy' },
  'rollout.gate_paused': { text: (target) => `A gate paused ${target}`, tone: 'warn' },
  'rollout.succeeded': { text: (target) => `${target} was rolled out`, tone: 'ok' },
  'rollout.rolled_back': { text: (target) => `${target} was rolled back`, tone: 'warn' },
  'rollout.failed': { text: (target) => `The rollback of ${target} left agents stranded`, tone: 'bad' },
  'part.expired': { text: (target) => `The temporary part ${target} ended`, tone: 'ok' },
  'part.failed': { text: (target) => `The temporary part ${target} failed and was removed`, tone: 'warn' },
  'backup.saved': { text: () => 'A scheduled backup was stored', tone: 'ok' },
  'node.down': { text: (target) => `Node ${target} stopped answering`, tone: 'bad' },
  'node.up': { text: (target) => `Node ${target} is back`, tone: 'ok' },
  'agents.lost': { text: (target) => `${target} lost their connection at once`, tone: 'bad' },
}

function dispatched({ after, agent_name }: Activity): string {
  const { action, target } = (after ?? {}) as { action?: string; target?: { agent?: string; eligible?: number } }
  const recipients = target?.agent ? 1 : target?.eligible
  const what =
    action === 'push_config' ? 'pushed the configuration' : action === 'restart' ? 'sent a restart' : 'sent a dispatch'
  if (agent_name) return `${what} to ${agent_name}`
  return `${what} to ${recipients ? `${recipients} ${recipients === 1 ? 'agent' : 'agents'}` : 'agents'}`
}

const plain = ({ action, target }: Activity) => `${action.replaceAll(/[._]/g, ' ')} ${target}`

/** Describes an entry. `actor` is empty for events of the fleet. */
export function activityView(entry: Activity): { actor: string; text: string; tone: Tone } {
  const event = EVENTS[entry.action]
  if (event) return { actor: '', text: event.text(entry.target, entry), tone: event.tone }
  const named = { ...entry, target: entry.agent_name ?? entry.target }
  return { actor: entry.actor ?? '', text: (CHANGES[entry.action] ?? plain)(named), tone: 'off' }
}

/** Actions that a user often repeats for many agents. */
const REPEATED = ['dispatch.create', 'agent.label', 'agent.forget']

/** Collapses each run of repeated actions into one entry. */
export function rowsOf(entries: Activity[]): [Activity, ...Activity[]][] {
  const rows: [Activity, ...Activity[]][] = []
  for (const entry of entries) {
    const row = rows.at(-1)
    const continuesRun =
      row?.[0].actor === entry.actor && row[0].action === entry.action && REPEATED.includes(entry.action)
    if (continuesRun) row.push(entry)
    else rows.push([entry])
  }
  return rows
}
