import { expect, it } from 'vitest'
import type { Agent, Rates, Rollout } from '~/api/types'
import { asksToRestart, dropToDeclare, hasReached, isHeld } from './data-gate'
import { evidence, paused, signals, version } from './flow-samples'

it('holds a rollout only while the gate stops it and still objects', () => {
  const verdicts = ['losing', 'suspect', 'backend', 'ok', 'pending'] as const
  const held = (parts: Parameters<typeof paused>[1]) => verdicts.filter((one) => isHeld(paused(evidence(one), parts)))
  expect(held({})).toEqual(['losing', 'suspect', 'backend'])
  expect(held({ state: 'soaking', gate: null })).toEqual(['backend'])
  expect([...held({ state: 'rolling_back' }), ...held({ state: 'replaced' })]).toEqual([])
})

it('knows by the cause of a pause that a resume discards queues', () => {
  const reason = 'paused by stuck queue'
  const asks = (pause_cause: Rollout['pause_cause']) =>
    asksToRestart(paused(evidence('ok'), { gate: null, reason, pause_cause }))
  expect([asks('stuck_queues'), asks('operator')]).toEqual([true, false])
})

it('tells the canaries from the agents that wait, and from other groups', () => {
  const reached = (group: string, number: number, reason: string) =>
    hasReached(paused(evidence('losing')), { group, config: { desired: version(number), reason } } as unknown as Agent)
  expect(reached('dev', 2, 'current')).toBe(true)
  expect([reached('dev', 1, 'offline'), reached('dev', 2, 'waiting'), reached('prod', 2, 'current')]).not.toContain(
    true,
  )
})

const intended = (now: Partial<Rates>) => ({ ...evidence('losing', now), may_be_intended: true })

it('proposes the drop that the gate has measured, and keeps the other declarations', () => {
  const drop = (now: Partial<Rates>) => dropToDeclare(paused(intended(now), { expected_drop: { traces: 5 } }))
  expect(drop({ filtered: 90, sent: 10 })).toEqual({ traces: 5, logs: 90 })
  expect([drop({ filtered: 100 })?.logs, drop({ accepted: 0 })?.logs]).toEqual([100, 100])
  const sampled = intended({ filtered: 90, sent: 10 })
  sampled.new.before = signals({ accepted: 100, filtered: 50, sent: 50 })
  expect(dropToDeclare(paused(sampled))).toEqual({ logs: 80 })
})

it('proposes no drop for a loss that a declaration does not excuse', () => {
  expect(dropToDeclare(paused(evidence('losing', { failed: 100 })))).toBeUndefined()
  expect(dropToDeclare(paused({ ...intended({}), verdict: 'backend' }))).toBeUndefined()
})
