import { expect, it } from 'vitest'
import type { Rates } from '~/api/types'
import { evidence } from '~/domain/flow-samples'
import { figureOf, judge, measuresOf } from './verdicts'

/** Returns the label of each measure by the first word of its title. */
function labels(...given: Parameters<typeof evidence>) {
  const data = evidence(...given)
  return measuresOf(data, 'logs').map((one) => `${one.title.split(/\W/)[0]}: ${judge(one, data, 'logs').label}`)
}

it('marks the measures in which a losing version is worse, however slightly', () => {
  const failing = labels('losing', { sent: 90, failed: 10 }, { sent: 100, queue_share: 0.1 })
  expect(failing).toEqual(['Delivered: Worse', 'Failed: Worse', 'Fullest: No worse'])
  expect(labels('losing', { filtered: 100 })).toEqual(['Delivered: Worse', 'Failed: No worse', 'Fullest: No worse'])
})

it('compares the received items with the past if most of them are missing', () => {
  expect(labels('losing', { accepted: 0 })[0]).toBe('Accepted: Worse')
})

it('blames the new version only if the gate does', () => {
  expect(labels('backend', { sent: 10 }, { sent: 50 })[0]).toBe('Delivered: Both suffer')
  expect(labels('ok', { sent: 10 })[0]).toBe('Delivered: Lower')
  expect(labels('ok', { sent: 95 })[0]).toBe('Delivered: No worse')
  expect(labels('pending', { failed: 100 })[1]).toBe('Failed: Not judged')
})

it('counts items that are stuck in a queue like failed ones', () => {
  const stuck = { queue_share: 0.01 }
  expect(labels('losing', stuck)).toEqual(['Delivered: Worse', 'Failed: Worse', 'Fullest: Worse'])
  expect(labels('backend', stuck, stuck)[1]).toBe('Failed: Both suffer')
})

it('is no worse than an old version only if an agent runs it, but can be worse than its own past', () => {
  expect(labels('ok', { sent: 100 }, null).map((label) => label.split(': ')[1])).toEqual(Array(3).fill('Not judged'))
  expect(labels('losing', { failed: 100 }, null).slice(0, 2)).toEqual(['Delivered: Worse', 'Failed: Worse'])
})

it('delivers more than everything only with copies or from a queue', () => {
  const delivered = (now: Partial<Rates>) => {
    const data = evidence('ok', now)
    return figureOf(measuresOf(data, 'logs')[0]!, data.new, 'logs')
  }
  expect([0, 99, 101, 200].map((sent) => delivered({ sent }))).toEqual([0, 0.99, 1, 2])
})
