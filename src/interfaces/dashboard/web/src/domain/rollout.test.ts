import { expect, it } from 'vitest'
import { canAccept, progressText, rolloutName, rolloutView, sharesOf, stageSizes } from './rollout'

it('counts unhealthy agents as failed, in the text and in the bar', () => {
  const counts = { agents: 24, up_to_date: 20, failed: 1, unhealthy: 2, silent: 0 }
  expect(progressText(counts)).toBe('20 of 24 agents up to date, 3 failed (2 unhealthy)')
  expect(sharesOf({ counts, state: 'running' }).map(({ count }) => count)).toEqual([20, 3, 0, 1])
})

it('estimates the sizes of stages as far as the matches of their selectors are known', () => {
  expect(stageSizes([{ percent: 2 }, { percent: 25 }, { percent: 100 }], 1_240)).toEqual([25, 285, 930])
  const stages = [{ selector: 'canary=yes' }, { percent: 2 }, { percent: 100 }]
  expect(stageSizes(stages, 1_240, [40])).toEqual([40, 0, 1_200])
  expect(stageSizes(stages, 1_240)).toEqual([undefined, undefined, undefined])
})

it('takes the agents that lose data out of the confirmed ones', () => {
  const counts = { agents: 8, up_to_date: 3, failed: 0, unhealthy: 0, silent: 0 }
  expect(sharesOf({ counts, state: 'paused' }, 2).map(({ count }) => count)).toEqual([1, 2, 0, 0, 5])
})

it('names a rollout by its revision, or by its version if that has no number', () => {
  const to = { name: 'edge', version: 1, parts: ['cut@1'], hash: '' }
  const numbered = { ...to, revision_number: 7, revision_summary: 'added part cut' }
  expect(rolloutName({ group: 'prod', to: numbered, renewed_secrets: ['key'] })).toBe('prod revision 7: added part cut')
  expect(rolloutName({ group: 'prod', to, renewed_secrets: ['key'] })).toBe('prod edge@1+cut@1 with a new value of key')
})

it('shows a success with reverted agents as a warning, which an operator can accept', () => {
  expect(rolloutView({ state: 'partly_reverted' })).toEqual({ label: 'Partly reverted', tone: 'warn', open: false })
  expect(canAccept({ state: 'partly_reverted', reverts: { kept: 1 } })).toBe(true)
  expect(canAccept({ state: 'succeeded', watch: { until: '2027-01-02T00:00:00Z', covers_data: true } })).toBe(true)
  expect(canAccept({ state: 'succeeded' })).toBe(false)
  expect(canAccept({ state: 'running', reverts: { kept: 1 } })).toBe(false)
})
