import { expect, it } from 'vitest'
import type { Rates, RolloutData } from '~/api/types'
import { signals } from '~/domain/flow-samples'
import { judge, measuresOf } from './verdicts'

const side = (now: Partial<Rates>) => ({
  agents: 2,
  active: 2,
  losing: 0,
  examples: [],
  memory_bytes: null,
  signals: signals({ accepted: 100, queue_share: 0, ...now }),
  before: null,
})

/** Returns the label of each measure by the first word of its title. The new agents delivered everything before. */
function labels(verdict: RolloutData['verdict'], now: Partial<Rates>, old: Partial<Rates> = { sent: 100 }) {
  const data: RolloutData = {
    verdict,
    text: '',
    at: '',
    place: null,
    signal: verdict === 'ok' ? null : 'logs',
    new: { ...side(now), before: signals({ accepted: 100, sent: 100 }) },
    old: side(old),
  }
  return measuresOf(data, 'logs').map((one) => `${one.title.split(/\W/)[0]}: ${judge(one, data, 'logs').label}`)
}

it('marks the measures in which a losing version is worse, however slightly', () => {
  const failing = labels('losing', { sent: 90, failed: 10 }, { sent: 100, queue_share: 0.1 })
  expect(failing).toEqual(['Delivered: Worse', 'Failed: Worse', 'Fullest: No worse'])
  expect(labels('losing', { queue_share: 0.01 })).toEqual(['Delivered: Worse', 'Failed: No worse', 'Fullest: Worse'])
})

it('compares the received items with the past if most of them are missing', () => {
  expect(labels('losing', { accepted: 0 })[0]).toBe('Received: Worse')
})

it('blames the new version only if the gate does', () => {
  expect(labels('backend', { sent: 10 }, { sent: 50 })[0]).toBe('Delivered: Both suffer')
  expect(labels('ok', { sent: 10 })[0]).toBe('Delivered: Lower')
  expect(labels('ok', { sent: 95 })[0]).toBe('Delivered: No worse')
  expect(labels('pending', { failed: 100 })[1]).toBe('Failed: Not judged')
})
