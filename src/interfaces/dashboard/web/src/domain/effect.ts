/** Presents the sentences in which the node describes the effect of a change. */
import type { Effect, ExpectedDrop } from '~/api/types'
import { SIGNALS } from './flow'
import { listed, plannedTime, sentence } from './format'
import type { Tone } from './tones'

export interface EffectLine {
  tone: Tone
  text: string
  /** The drop that a replay has measured. */
  drop?: ExpectedDrop
}

/** Every other kind of sentence is a warning. */
const TONES: Record<string, Tone> = {
  unchanged: 'ok',
  changed: 'busy',
  offline: 'off',
  joined: 'next',
  rollout_starts: 'next',
}

/** The kinds of sentences that begin with the name of a group, which keeps its case. */
const ABOUT_GROUP = ['joined', 'moved', 'rollout_starts']

const warning = (text: string, groups?: string[]): EffectLine => ({ tone: 'warn', text: sentence(text, groups) })

/** Returns the notes of an effect as warnings. A note may begin with the name of a group that rolls out. */
export function noteLines({ notes = [], starts }: Pick<Effect, 'notes' | 'starts'>) {
  const groups = starts.map(({ group }) => group)
  return notes.map((note) => warning(note, groups))
}

/** Describes an effect, beginning with the agents whose configuration changes. */
export function effectLines({ sentences, notes, starts, changed, offline, unmanaged }: Effect): EffectLine[] {
  const affected = changed + offline + unmanaged
  const inLocalTime = (text: string) =>
    starts.reduce((local, { starts_at: at }) => (at ? local.replace(at, plannedTime(at)) : local), text)
  const lines = sentences
    // The first line stands out, and must not reassure while other agents are affected.
    .filter(({ kind }) => kind !== 'unchanged' || !affected)
    // A banner shows these.
    .filter(({ kind }) => kind !== 'failed_elsewhere')
    .map(({ kind, text }) => ({
      tone: TONES[kind] ?? 'warn',
      text: ABOUT_GROUP.includes(kind) ? `${inLocalTime(text)}.` : sentence(text),
    }))
  return [...lines, ...noteLines({ notes, starts })]
}

/** Returns the verdict of each replay. It names its group if there are several. */
export const replayLines = ({ replays = [] }: Pick<Effect, 'replays'>): EffectLine[] =>
  replays.map(({ group, summary, warns, coverage, expected_drop }) => ({
    tone: warns ? 'warn' : coverage === 'complete' ? 'ok' : 'off',
    text: sentence(replays.length > 1 ? `in ${group}, ${summary}` : summary),
    drop: expected_drop ?? undefined,
  }))

/** Returns the answers of the agents' own collector versions. */
export const validationLines = ({ validations = [] }: Pick<Effect, 'validations'>): EffectLine[] =>
  validations.map(({ outcome, text }) => ({
    tone: outcome === 'accepted' ? 'ok' : outcome === 'refused' ? 'bad' : 'off',
    text: sentence(text),
  }))

/** Returns "31 % of logs", or nothing if no signal is dropped. */
export const dropText = (drop?: ExpectedDrop | null) =>
  listed(SIGNALS.filter((signal) => drop?.[signal]).map((signal) => `${drop?.[signal]} % of ${signal}`))

/** Counts the agents that no plan protects from a change. */
export const exposedBy = ({ at_once, unmanaged }: Effect) => at_once + unmanaged

/** Whether stages, a start time or a change window delay the change. */
export const isDelayed = ({ starts }: Effect) => starts.some(({ plan, starts_at }) => plan === 'staged' || starts_at)
