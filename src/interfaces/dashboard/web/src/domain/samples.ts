/** Samples and replays in words. */
import { IconCircleHalf2, IconCircleOff, IconLock } from '@tabler/icons-react'
import type { OutcomeCounts, RecordChange, Replay, ReplayFinding, ReplayFocus, Sample } from '~/api/types'
import type { StateView } from './agent-state'
import { share } from './figures'
import { count, listed, plural } from './format'
import type { Tone } from './tones'

/** The meaning of the bytes of a sample. Other answers name it themselves. */
export const MEASURE = 'uncompressed OTLP protobuf'

export const SAMPLES_COST =
  'Turning this on restarts up to three collectors once. The group’s operators can then read their records, masked.'

const STATES: Record<Sample['state'], Pick<StateView, 'label' | 'tone' | 'icon'>> = {
  open: { label: 'Taps open', tone: 'busy', icon: IconCircleHalf2 },
  closed: { label: 'Taps closed', tone: 'off', icon: IconLock },
  lost: { label: 'Lost', tone: 'warn', icon: IconCircleOff },
}

/** A newer node may report an unknown state. */
export const sampleView = ({ state }: Sample) => STATES[state] ?? { ...STATES.closed, label: state }

export const isReadable = ({ state, records }: Sample) => state === 'closed' && records > 0

export const records = (value: number) => plural(value, 'record')

export const countBefore = ({ kept, changed, dropped }: OutcomeCounts) => kept + changed + dropped
export const countAfter = ({ kept, changed, added }: OutcomeCounts) => kept + changed + added
export const countDifferent = ({ changed, dropped, added }: OutcomeCounts) => changed + dropped + added

/** Splits a text at its masks. Every second piece is the kind of a masked value. */
export const splitMasks = (text: string) => text.split(/\[masked (e-mail address|card number|secret)\]/)

const SENSITIVE: Record<string, string> = { email_address: 'an e-mail address', card_number: 'a card number' }

/** Returns "37 with an e-mail address". */
export const sensitiveText = (found: { kind: string; records: number }) =>
  `${count(found.records)} with ${SENSITIVE[found.kind] ?? `a ${found.kind}`}`

/** Returns the deeds of a processor, as in "drops 612 of 2 000 records, which leaves 30 % fewer bytes". */
export function deedsText(counts: OutcomeCounts) {
  const { dropped, changed, added, bytes_before, bytes_after } = counts
  const all = records(countBefore(counts))
  const some = (value: number) => (value === countBefore(counts) ? 'all' : count(value))
  const deeds = [dropped && `drops ${some(dropped)}`, changed && `changes ${some(changed)}`].filter(
    (deed) => deed !== 0,
  )
  const concernsAll = (dropped || changed) === countBefore(counts)
  const clauses = [
    ...(deeds.length ? [`${listed(deeds)}${concernsAll ? '' : ' of'} ${all}`] : []),
    ...(added ? [`adds ${records(added)}`] : []),
  ]
  if (!clauses.length) return `changes none of ${all}`
  const growth = bytes_before && bytes_after / bytes_before - 1
  const size = `, which leaves ${share(Math.abs(growth))} ${growth < 0 ? 'fewer' : 'more'} bytes`
  return clauses.join(', and ') + (Math.abs(growth) >= 0.01 ? size : '')
}

/** The kinds of filters, with the records that each selects. */
export const FILTERS = {
  different: { label: 'Different', focus: { outcomes: ['dropped', 'changed', 'added'] } },
  dropped: { label: 'Dropped', focus: { outcomes: ['dropped'] } },
  changed: { label: 'Changed', focus: { outcomes: ['changed'] } },
  added: { label: 'New', focus: { outcomes: ['added'] } },
  kept: { label: 'Same', focus: { outcomes: ['kept'] } },
  sensitive: { label: 'Personal data', focus: { sensitive: true } },
} satisfies Record<string, { label: string; focus: ReplayFocus }>

export type Filter = keyof typeof FILTERS

export const filterOf = (name?: string) => (Object.keys(FILTERS) as Filter[]).find((one) => one === name) ?? 'different'

/** Lists the filters that select something, and the chosen one. A single kind of difference stands for all. */
export function offeredFilters(counts: OutcomeCounts & { sensitive: number }, chosen: Filter) {
  const sizes = { ...counts, different: countDifferent(counts) }
  const kinds = FILTERS.different.focus.outcomes.filter((outcome) => counts[outcome] > 0)
  const only = kinds.length === 1 ? kinds[0] : undefined
  const value = chosen === 'different' ? (only ?? chosen) : chosen
  const offered = (Object.keys(FILTERS) as Filter[])
    .filter((filter) => filter === value || (sizes[filter] > 0 && !(only && filter === 'different')))
    .map((filter) => ({ filter, size: sizes[filter] }))
  return { value, offered }
}

const rankOf = (field: string) => {
  const rank = [/^(body|name)$/, /^attributes\./, /^resource\./].findIndex((pattern) => pattern.test(field))
  return rank < 0 ? 3 : rank
}

/** The number of fields that a record shows at first, unless more have changed or are masked. */
const FIELDS_SHOWN = 5

/** Orders the fields of a record: the changed ones, the masked ones, the others. `shown` of them are not folded. */
export function orderFields({
  before,
  after,
  changed_fields,
}: Pick<RecordChange, 'before' | 'after' | 'changed_fields'>) {
  const values = { ...before?.fields, ...after?.fields }
  const weightOf = (name: string) => (changed_fields.includes(name) ? 0 : splitMasks(values[name]!).length > 1 ? 1 : 2)
  const names = Object.keys(values).sort((a, b) => weightOf(a) - weightOf(b) || rankOf(a) - rankOf(b))
  return { names, shown: Math.max(FIELDS_SHOWN, names.filter((name) => weightOf(name) < 2).length) }
}

const LOSSES: ReplayFinding['kind'][] = ['no_trace_id', 'drops_all', 'drops_errors']

/** A loss is red only if the tried files bring it. */
export const findingTone = ({ kind, known }: ReplayFinding, { against }: Pick<Replay, 'against'>): Tone =>
  known ? 'off' : against && LOSSES.includes(kind) ? 'bad' : 'warn'

/** Lists the other versions of what a group runs, as `NAME@VERSION`: first the newer ones, and the newest of those. */
export function otherVersions(sources: { name: string; version: number; stored: number[] }[]) {
  const all = sources.flatMap(({ name, version, stored }) =>
    stored.filter((one) => one !== version).map((one) => ({ name, number: one, isNewer: one > version })),
  )
  all.sort((a, b) => Number(b.isNewer) - Number(a.isNewer) || b.number - a.number)
  return all.map(({ name, number }) => `${name}@${number}`)
}
