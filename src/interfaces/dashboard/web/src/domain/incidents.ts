/** Separates the incidents in a summary from the other things that wait for a person. */
import type { Concern, Incident, Signal } from '~/api/types'
import type { Tone } from './tones'

export type OpenIncident = Incident & { region?: string }

export const severityTone = ({ severity }: Pick<Incident, 'severity'>): Tone => (severity === 'error' ? 'bad' : 'warn')

export const isAboutData = ({ signals }: Incident) => signals.length > 0

export const concernsGroup = ({ group, groups }: Incident, name: string) => group === name || groups.includes(name)

/** Whether an incident says that a signal has stopped, or cannot be seen. One that names no signal concerns all. */
export const silences = ({ kind, signals }: Incident, signal: Signal) =>
  ['silence', 'monitoring_gap'].includes(kind) && (!signals.length || signals.includes(signal))

/** Whether a concern belongs on the page Admin. */
export const isChore = ({ code, incident }: Concern) => !incident && /^(secrets_|backup_|notification_)/.test(code)

/** Returns the open incidents, worst first. */
export const incidentsOf = (attention: Concern[] = []): OpenIncident[] =>
  attention.flatMap(({ incident, region }) => (incident ? [{ ...incident, region }] : []))
