import { expect, it } from 'vitest'
import { newDraft, newStage, parseDraft } from './draft'

const draft = newDraft('UTC')

it('reads selectors, percentages and soak times', () => {
  const stages = [{ ...newStage('ring=1', '8h'), isManual: true }, newStage(' 10% ', '90 min'), newStage('100')]
  const { plan, errors } = parseDraft({ ...draft, stages })
  expect(errors).toEqual({})
  expect(plan.stages).toEqual([
    { selector: 'ring=1', soak_seconds: 28_800, advance: 'manual' },
    { percent: 10, soak_seconds: 5_400, advance: 'auto' },
    { percent: 100, soak_seconds: 0, advance: 'auto' },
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
