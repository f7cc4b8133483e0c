import { expect, it } from 'vitest'
import { edge, fleet, group } from '~/domain/flow-samples'
import { fold } from './fold'
import { graphOf, pathThrough, type Graph } from './graph'
import { rowAfter } from './keys'
import { LABEL, layoutOf } from './layout'

const tiers = (big = 600) =>
  graphOf(
    fleet({
      groups: [
        group('big', 0, { accepted: big + 50, filtered: 50 }),
        group('small', 0, { accepted: 300 }),
        group('direct', 0, { accepted: 1 }),
        group('idle', 0, {}),
        group('gateway', 1, { accepted: big + 400 }),
      ],
      edges: [
        edge('big', 'gateway', big),
        edge('small', 'gateway', 300),
        edge('direct', 'siem:443', 1),
        edge('gateway', 'backend:443', big, 400),
      ],
    }),
    'logs',
  )
const names = ({ rows }: Pick<Graph, 'rows'>) => rows.map(({ name }) => name)
const named = <T extends { name: string }>(rows: T[], name: string) => rows.find((row) => row.name === name)!

it('leaves out idle groups, and adds the senders that only a gateway sees', () => {
  const { rows } = tiers()
  expect(names({ rows })).not.toContain('idle')
  expect(named(rows, 'Other senders').rate).toBe(100)
})

it('draws widths in proportion, keeps a trickle visible, and stops a loss below its destination', () => {
  const { rows, bands } = layoutOf(tiers(), 1_100)
  expect(named(rows, 'big').height / named(rows, 'small').height).toBeCloseTo(650 / 300)
  expect(named(rows, 'direct').height).toBe(4)
  const { y, height, loss } = named(rows, 'backend:443')
  expect(loss?.failed).toBe(400)
  expect(loss?.y).toBeGreaterThan(y + height)
  expect(JSON.stringify(bands)).not.toContain('NaN')
})

it('keeps the order of the rows when their rates change', () => {
  expect(names(layoutOf(tiers(10), 1_100))).toEqual(names(layoutOf(tiers(), 1_100)))
})

it('follows a path in both directions, but not into its neighbours', () => {
  const graph = tiers()
  expect(names(pathThrough(graph, [named(graph.rows, 'small').id]))).toEqual(['small', 'gateway', 'backend:443'])
})

it('moves within a column, and along the widest band', () => {
  const graph = { ...tiers(), rows: layoutOf(tiers(), 1_100).rows }
  const after = (key: string, name: string) =>
    graph.rows.find(({ id }) => id === rowAfter(key, named(graph.rows, name), graph))?.name
  expect([after('ArrowDown', 'big'), after('ArrowUp', 'big'), after('ArrowLeft', 'gateway')]).toEqual([
    'small',
    undefined,
    'big',
  ])
})

it('survives groups that send to each other', () => {
  const groups = [group('a', 1, { accepted: 5 }), group('b', 2, { accepted: 5 })]
  const graph = graphOf(fleet({ groups, edges: [edge('a', 'b', 5), edge('b', 'a', 5)] }), 'logs')
  expect(names(layoutOf(graph, 1_400))).toEqual(['Other senders', 'a', 'b'])
})

it('folds small rows by gateway, keeps problems, and opens a fold', () => {
  const sources = Array.from({ length: 40 }, (_, index) => ({
    name: `s${index}`,
    to: `g${index % 2}`,
    rate: index + 1,
  }))
  const groups = [
    ...sources.map(({ name, rate }) => group(name, 0, { accepted: rate, refused: name === 's0' ? 1 : 0 })),
    ...['g0', 'g1'].map((name) => group(name, 1, { accepted: 400 })),
  ]
  const graph = graphOf(fleet({ groups, edges: sources.map(({ name, to, rate }) => edge(name, to, rate)) }), 'logs')
  const folded = fold(graph, new Set())
  const rows = layoutOf(folded, 1_100).rows.filter(({ column }) => column === 0)
  expect(names({ rows })).toEqual(['s0', 's34', 's36', 's38', '16 more groups', 's35', 's37', 's39', '17 more groups'])
  expect(folded.links.reduce((total, { sent }) => total + sent, 0)).toBe(820)
  const middles = rows.map(({ y, height }) => y + height / 2)
  expect(middles.slice(1).every((middle, index) => middle - middles[index]! >= LABEL)).toBe(true)
  expect(names(fold(graph, new Set([named(rows, '16 more groups').id])))).toContain('s2')
})

it('draws the items that are stuck as wide as if they arrived', () => {
  const layout = (sent: number, losing: number) => {
    const edges = [{ ...edge('edge', 'backend:443', sent), losing }]
    return layoutOf(graphOf(fleet({ groups: [group('edge', 0, { accepted: 80, sent })], edges }), 'logs'), 1_100).rows
  }
  const { height } = named(layout(80, 0), 'edge')
  expect(named(layout(0, 2), 'backend:443').loss).toMatchObject({ height, stuck: 80 })
  expect(named(layout(40, 1), 'backend:443').loss).toMatchObject({ height: height / 2, stuck: 40 })
  // The other agent loses nothing, so a component without figures has taken its items.
  expect(named(layout(10, 1), 'backend:443').loss?.stuck).toBe(40)
})
