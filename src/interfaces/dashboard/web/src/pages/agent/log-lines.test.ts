import { expect, it } from 'vitest'
import { joined, LEVELS } from './log-lines'

const lines = [
  ['error', 'Exporting failed'],
  ['info', 'Ready'],
  ['error', 'Exporting failed'],
].map(([level = '', message = ''], seq) => ({
  seq,
  at: `t${seq}`,
  level,
  message,
}))

it('joins equal lines at the place of the newest', () => {
  expect(joined(lines, '')).toMatchObject([
    { at: 't2', since: 't0', repeats: 2 },
    { message: 'Ready', repeats: 1 },
  ])
})

it('filters by level and by text', () => {
  expect(joined(lines, 'READY')).toHaveLength(1)
  expect(joined(lines, 'ready', LEVELS.Warnings)).toEqual([])
})
