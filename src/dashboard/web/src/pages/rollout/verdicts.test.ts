import { expect, it } from 'vitest'
import type { Rates, RolloutData } from '~/api/types'
import { signals } from '~/domain/flow-samples'
import { judge, MEASURES } from './verdicts'

const side = (now: Partial<Rates>) => ({
  agents: 2,
  active: 2,
  losing: 0,
  examples: [],
  signals: signals(now),
  before: signals({ sent: 100 }),
})

function labels(verdict: RolloutData['verdict'], now: Partial<Rates>, old: Partial<Rates>) {
  const data: RolloutData = {
    verdict,
    text: '',
    at: '',
    place: null,
    signal: verdict === 'ok' ? null : 'logs',
    new: side(now),
    old: side(old),
  }
  return MEASURES.map((measure) => judge(measure, data, 'logs').label)
}

it('marks the measures in which the new version is worse', () => {
  expect(labels('losing', { failed: 100, queue_share: 0 }, { sent: 100, queue_share: 0.1 })).toEqual([
    'Worse',
    'Worse',
    'No worse',
  ])
})

it('blames the new version only if the gate does', () => {
  expect(labels('backend', { sent: 10 }, { sent: 12 })[0]).toBe('Both suffer')
  expect(labels('ok', { sent: 10 }, { sent: 100 })[0]).toBe('Lower')
  expect(labels('pending', { failed: 100 }, { sent: 100 })).toEqual(Array(3).fill('Not judged'))
})
