import { expect, it } from 'vitest'
import type { StagedPlan } from '~/api/types'
import { draftOf, newStage, parseDraft } from './draft'

const draft = draftOf(null, 'UTC')

it('reads selectors, percentages and soak times', () => {
  const stages = [{ ...newStage('ring=1', '8h'), isManual: true }, newStage(' 10% ', '90 min'), newStage('100')]
  const { plan, errors } = parseDraft({ ...draft, stages })
  expect(errors).toEqual({})
  expect(plan.stages).toEqual([
    { selector: 'ring=1', soak_seconds: 28_800, promotion: 'manual' },
    { percent: 10, soak_seconds: 5_400, promotion: 'auto' },
    { percent: 100, soak_seconds: 0, promotion: 'auto' },
  ])
})

it('reports unreadable fields instead of using defaults', () => {
  const stages = [newStage('0.5 %', '30'), newStage('', 'a night')]
  const { errors } = parseDraft({ ...draft, stages, startAt: '', gates: { ...draft.gates, failed_percent: '' } })
  expect(Object.keys(errors).sort()).toEqual([
    '/gates/failed_percent',
    '/stages/0/percent',
    '/stages/0/soak_seconds',
    '/stages/1/selector',
    '/stages/1/soak_seconds',
    '/start_at',
  ])
})

it('returns a plan unchanged from the form', () => {
  const plan: StagedPlan = {
    stages: [
      { name: 'canary', selector: 'ring=0', soak_seconds: 5_430, promotion: 'manual' },
      { percent: 100, soak_seconds: 0, promotion: 'auto' },
    ],
    gates: { failed_percent: 1, unhealthy_percent: 2, disconnected_percent: 3, min_agents: 4, require_data: true },
    on_gate: 'pause',
    window: { days: ['sat'], from: '22:00', to: '24:00', time_zone: 'Europe/Oslo' },
  }
  expect(parseDraft(draftOf(plan, 'UTC'))).toEqual({ plan, errors: {} })
})
