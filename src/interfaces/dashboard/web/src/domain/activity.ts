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
}

/** Reads the version of a group from its state in an audit record. */
function assigned(state: unknown) {
  const assignment = (state as GroupState | null | undefined)?.assignment
  const version = assignment?.next ?? assignment?.settled
  return version ? { ...version, name: version.configuration } : undefined
}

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

/** The tones of the events of the fleet. */
const TONES: Record<string, Tone> = {
  'backup.saved': 'ok',
  'group.quarantined': 'warn',
  'node.down': 'bad',
  'node.up': 'ok',
  'part.expired': 'ok',
  'part.failed': 'warn',
  'rollout.failed': 'bad',
  'rollout.gate_paused': 'warn',
  'rollout.rolled_back': 'warn',
  'rollout.stage_opened': 'busy',
  'rollout.succeeded': 'ok',
  'rollout.team_stopped': 'warn',
}

/** Describes an entry. `actor` is empty for events of the fleet. A node of version 0.3.0 sends no sentence. */
export const activityView = ({ action, actor, sentence, target }: Activity) => ({
  actor: actor ?? '',
  text: sentence ?? `${action.replaceAll(/[._]/g, ' ')} ${target}`,
  tone: TONES[action] ?? 'off',
})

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
