/** Classifies the incidents and the warnings of a summary. */
import type { Incident, Signal, Warning } from '~/api/types'
import type { Tone } from './tones'

export const severityTone = ({ severity }: Pick<Incident, 'severity'>): Tone => (severity === 'error' ? 'bad' : 'warn')

export const isAboutData = ({ signals }: Incident) => signals.length > 0

export const concernsGroup = ({ group, groups }: Incident, name: string) => group === name || groups.includes(name)

/** Whether an incident says that a signal has stopped, or cannot be seen. One that names no signal concerns all. */
export const silences = ({ kind, signals }: Incident, signal: Signal) =>
  ['silence', 'monitoring_gap'].includes(kind) && (!signals.length || signals.includes(signal))

/** Whether a warning belongs on the page Admin. */
export const isForAdmin = ({ code }: Pick<Warning, 'code'>) => /^(secrets_|backup_|notification_|package_)/.test(code)
