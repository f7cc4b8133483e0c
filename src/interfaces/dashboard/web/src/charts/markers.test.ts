import { expect, it } from 'vitest'
import { labelsOf, markersWithin } from './markers'

it('keeps only the last marker before the first point', () => {
  const markers = [10, 70, 80, 90, 130, 140].map((time) => ({ at: new Date(time * 1_000).toJSON(), label: '' }))
  const times = (some: typeof markers) => markersWithin(some, 60, 120).map(({ time }) => time)
  expect([times(markers), times(markers.slice(0, 1))]).toEqual([[90, 130, 140], []])
})

it('counts the markers whose labels have no room, and turns a label away from the edge', () => {
  const markers = [3, 94, 97, 100].map((x) => ({ x, label: `at ${x}` }))
  expect(labelsOf(markers, 0, ({ length }) => length)).toEqual([
    { x: 100, text: 'at 100 (+2 earlier)', left: 80 },
    { x: 3, text: 'at 3', left: 4 },
  ])
})
