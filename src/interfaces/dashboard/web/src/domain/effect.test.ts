import { expect, it } from 'vitest'
import type { Effect } from '~/api/types'
import { effectLines, isDelayed } from './effect'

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
}
const START = { group: 'prod', to: { name: 'edge', version: 2, hash: '' }, starts_at: null }
const texts = (effect: Partial<Effect>) => effectLines({ ...NONE, ...effect }).map(({ text }) => text)

it('says that nothing changes only if no agent is affected', () => {
  expect(texts({})).toEqual(['No agent gets another configuration.'])
  expect(texts({ offline: 1 })).toEqual(['1 disconnected agent gets another configuration after reconnecting.'])
  expect(texts({ changed: 1, at_once: 1 })).toEqual(['1 agent gets another configuration at once.'])
  expect(texts({ changed: 9, at_once: 2 })).toEqual([
    '9 agents get another configuration, 2 of them without waiting for a stage.',
  ])
})

it('names the groups that lose agents', () => {
  const moved = [
    { from: 'prod-nodes', to: 'new', agents: 120 },
    { from: 'prod-gateways', to: 'new', agents: 24 },
    { from: 'lab', to: null, agents: 1 },
  ]
  expect(texts({ unmanaged: 145, moved })).toEqual([
    expect.stringContaining('145 agents become unmanaged'),
    'new takes 120 agents from prod-nodes and 24 from prod-gateways.',
    'No group is left for 1 agent from lab.',
  ])
})

it('names agents that lose their group once', () => {
  expect(texts({ unmanaged: 3, moved: [{ from: 'lab', to: null, agents: 3 }] })).toEqual([
    '3 agents become unmanaged and keep their configuration, because no group takes them from lab.',
  ])
})

it('names rollouts, destinations, collectors and notes', () => {
  const effect: Partial<Effect> = {
    ends: [{ rollout: '52', group: 'prod', started_by: 'ada', state: 'replaced' }],
    starts: [{ ...START, plan: 'staged', plan_of: '52' }],
    destinations: { added: ['a:443', 'b:443'], removed: ['c:443'] },
    deleted_collectors: ['shop/agent'],
    notes: ['hidden values were not compared', 'edge@3 is quarantined.'],
  }
  expect(texts(effect).slice(1)).toEqual([
    'Rollout 52 in prod, which ada started, is replaced.',
    'edge@2 is rolled out to prod by the plan of rollout 52, from its first stage.',
    'Agents start sending data to a:443 and b:443.',
    'Agents stop sending data to c:443.',
    'The Kubernetes operator deletes shop/agent.',
    'Hidden values were not compared.',
    'edge@3 is quarantined.',
  ])
})

it('counts stages as a delay, but not slow start', () => {
  expect(isDelayed({ ...NONE, starts: [{ ...START, plan: 'staged' }] })).toBe(true)
  expect(isDelayed({ ...NONE, starts: [{ ...START, plan: 'slow-start' }] })).toBe(false)
})
