import { expect, it } from 'vitest'
import { commonVersions, newestFirst } from './software'

it('rare versions are summed, and numbers decide the order of the others', () => {
  const counts = { '0.99.0': 9, 'v0.149.0': 5, '0.164.0': 7, '0.150.0': 1, others: 20 }
  const { common, others } = commonVersions(counts, 3)
  expect(common.toSorted(newestFirst).map(({ version }) => version)).toEqual(['0.164.0', 'v0.149.0', '0.99.0'])
  expect(others).toBe(21)
})
