/** Separates the incidents in a summary from the other things that wait for a person. */
import type { Concern, Incident, Signal } from '~/api/types'
import type { Tone } from './tones'

export type OpenIncident = Incident & { region?: string }

export const severityTone = ({ severity }: Pick<Incident, 'severity'>): Tone => (severity === 'error' ? 'bad' : 'warn')

export const isAboutData = ({ signals }: Incident) => signals.length > 0

export const concernsGroup = ({ group, groups }: Incident, name: string) => group === name || groups.includes(name)

/** Whether an incident says that a signal has stopped, or cannot be seen. One that names no signal concerns all. */
export const silences = ({ kind, signals }: Incident, signal: Signal) =>
  ['silence', 'not_listening'].includes(kind) && (!signals.length || signals.includes(signal))

/** Whether a concern belongs on the page Admin. */
export const isChore = ({ code, incident }: Concern) => !incident && /^(secrets_|backup_|notification_)/.test(code)

/** A node of version 0.3.0 knows no incidents, and its problems must not look like calm. */
function asIncident({ code, severity, text, message, agents, groups, since, filter }: Concern): Incident {
  const kind = code === 'data_loss' ? code : agents || groups.length ? 'agents_failing' : 'node_down'
  const group = groups.length === 1 ? groups[0]! : null
  const words = { text, title: text, detail: message ?? '', figure: '', baseline: '' }
  return {
    id: text,
    kind,
    severity,
    group,
    groups,
    agents,
    filter,
    since,
    ...words,
    until: null,
    rollout: null,
    signals: [],
  }
}

/** Returns the open incidents, worst first. */
export const incidentsOf = (attention: Concern[] = []): OpenIncident[] =>
  attention
    .filter(
      (it) => it.incident || !(isChore(it) || ['change_request', 'rollout_paused', 'no_capability'].includes(it.code)),
    )
    .map((concern) => ({ ...(concern.incident ?? asIncident(concern)), region: concern.region }))
