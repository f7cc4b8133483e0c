import { expect, it } from 'vitest'
import { version } from '~/domain/flow-samples'
import { markersOf } from './markers'

const revision = (number: number) => ({ ...version(number), revision_number: number })

const labels = (...changes: [from: number | null, to: number, group?: string][]) => {
  const markers = changes.map(([from, to, group = 'dev']) => {
    return { at: '', group, rollout: '1', from: from ? revision(from) : null, to: revision(to) }
  })
  return markersOf({ step_seconds: 60, points: [], markers }).map(({ label }) => label)
}

it('marks an attempt, its rollback and the next attempt, but no rollout that keeps the version', () => {
  expect(labels([null, 1], [1, 1], [1, 2], [2, 1], [1, 2], [1, 2])).toEqual([
    'dev revision 2',
    'dev back to revision 1',
    'dev revision 2',
  ])
})

it('marks the same change in each group', () => {
  expect(labels([1, 2], [1, 2, 'prod'], [1, 2])).toHaveLength(2)
})
