/** The modes of policies, and the words for their violations. */
import type { Policy, Violation } from '~/api/types'
import type { Tone } from './tones'

export const MODES: Record<Policy['mode'], { label: string; description: string }> = {
  deny: { label: 'Deny', description: 'Refuses a change that newly breaks it.' },
  warn: { label: 'Warn', description: 'Warns, and records the violation in the audit.' },
  audit: { label: 'Audit', description: 'Only records the violation in the audit.' },
}

export const violationTone = ({ denies, mode }: Violation): Tone => (denies ? 'bad' : mode === 'audit' ? 'off' : 'warn')

/** Returns "line 7 of logs.yaml in edge@3", if a line is to blame. */
export const placeOf = ({ source, file, line }: Pick<Violation, 'source' | 'file' | 'line'>) =>
  source && line ? `line ${line}${file ? ` of ${file}` : ''} in ${source}` : undefined

/** Puts a list into an expression of the library. */
export const withAllowed = (expression: string, allowed: string[]) =>
  expression.trimEnd().replaceAll('$ALLOWED', () => JSON.stringify(allowed))

/** Says which entry in the list of a library's policy can match nothing, as `ampora admin policies install` does. */
export function mistakeInAllowed(policy: string, allowed: string[]) {
  const canMatch = (host: string) =>
    host === host.toLowerCase() && (/^(\*\.)?[^:/*$ ]+$/.test(host) || /^([\da-f]*:){2}[\da-f:.]*$/.test(host))
  const wrong = policy === 'allowed-destinations' ? allowed.find((host) => !canMatch(host)) : undefined
  return wrong && `${wrong} matches no host. Write a host or .DOMAIN in lower case, without scheme or port.`
}
