import { expect, it } from 'vitest'
import type { Effect } from '~/api/types'
import { dropText, effectLines, isDelayed, replayLines } from './effect'
import { plannedTime } from './format'

const NONE: Effect = {
  changed: 0,
  at_once: 0,
  offline: 0,
  unmanaged: 0,
  moved: [],
  starts: [],
  ends: [],
  destinations: { added: [], removed: [] },
  diffs: [],
  sentences: [],
}
const START = { group: 'prod', to: { name: 'edge', version: 2, hash: '' }, starts_at: null }
const lines = (effect: Partial<Effect>) =>
  effectLines({ ...NONE, ...effect }).map(({ tone, text }) => `${tone}: ${text}`)

type Kind = Effect['sentences'][number]['kind']
const said = (kind: Kind, text: string) => ({ kind, text, conditional: '' })

it('says that nothing changes only if no agent is affected', () => {
  const unchanged = said('unchanged', 'no connected agent will change')
  expect(lines({ sentences: [unchanged] })).toEqual(['ok: No connected agent will change.'])
  const sentences = [unchanged, said('offline', '1 agent is offline')]
  expect(lines({ offline: 1, sentences })).toEqual(['off: 1 agent is offline.'])
})

it('keeps the names of groups, shows local times, and adds the notes', () => {
  const at = '2027-01-11T21:00:00.000Z'
  const effect: Partial<Effect> = {
    starts: [{ ...START, plan: 'staged', starts_at: at }],
    sentences: [
      said('moved', 'new takes 1 agent from lab'),
      said('rollout_starts', `prod rolls out edge@2 in stages, starting at ${at}`),
      said('destination', 'data starts going to a:443'),
    ],
    notes: ['hidden values were not compared', 'edge@3 is blocked.', 'prod also gets a value'],
  }
  expect(lines(effect)).toEqual([
    'warn: new takes 1 agent from lab.',
    `next: prod rolls out edge@2 in stages, starting at ${plannedTime(at)}.`,
    'warn: Data starts going to a:443.',
    'warn: Hidden values were not compared.',
    'warn: edge@3 is blocked.',
    'warn: prod also gets a value.',
  ])
})

it('counts stages as a delay, but not slow start', () => {
  expect(isDelayed({ ...NONE, starts: [{ ...START, plan: 'staged' }] })).toBe(true)
  expect(isDelayed({ ...NONE, starts: [{ ...START, plan: 'slow-start' }] })).toBe(false)
})

const REPLAY = { group: 'prod', sample: '1', summary: 'revision 2 drops 5', exporters: [], expected_drop: null }

it.each([
  ['complete', 'ok'],
  ['partial', 'off'],
  ['not_replayed', 'off'],
] as const)('a replay without a warning whose coverage is %s has the tone %s', (coverage, tone) => {
  expect(replayLines({ replays: [{ ...REPLAY, warns: false, coverage }] })).toMatchObject([{ tone }])
})

it('a replay names its group only among others, and keeps its drop', () => {
  const replay = { ...REPLAY, warns: true, coverage: 'partial' as const }
  const replays = [
    { ...replay, expected_drop: { logs: 31, traces: 0 } },
    { ...replay, warns: false, expected_drop: null },
  ]
  expect(replayLines({ replays: replays.slice(1) })).toEqual([{ tone: 'off', text: 'Revision 2 drops 5.' }])
  const [first] = replayLines({ replays })
  expect(first).toMatchObject({ tone: 'warn', text: 'In prod, revision 2 drops 5.' })
  expect(dropText(first?.drop)).toBe('31 % of logs')
})
