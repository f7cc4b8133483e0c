/** Folds the small rows of long columns. */
import { sum } from '~/domain/figures'
import { groupBy } from '~/domain/group-by'
import { EMPTY_ROW, hasProblem, linksFrom, linksTo, widest, type Graph, type Link, type Row } from './graph'

const ROWS_MAX = 8
const GATEWAYS_MAX = 6

/**
 * Keeps every row with a problem, and then the largest. The other sources and destinations become one row for each
 * gateway, so that few bands cross. `opened` has the ids of the folded rows that the user has opened.
 */
export function fold(graph: Graph, opened: ReadonlySet<string>): Graph {
  const gateways = Array.from({ length: graph.last - 1 }, (_, index) => index + 1)
  return [...gateways, 0, graph.last].reduce((folded, column) => foldColumn(folded, column, opened), graph)
}

function foldColumn(graph: Graph, column: number, opened: ReadonlySet<string>): Graph {
  const isGateway = (index: number) => index > 0 && index < graph.last
  const most = isGateway(column) ? GATEWAYS_MAX : ROWS_MAX
  const rows = graph.rows.filter((row) => row.column === column)
  if (rows.length <= most) return graph
  const calm = rows.filter((row) => row.kind !== 'others' && !hasProblem(graph, row)).sort((a, b) => b.rate - a.rate)
  const small = calm.slice(Math.max(0, most - 1 - (rows.length - calm.length)))
  const gateways = new Set(graph.rows.filter((row) => isGateway(row.column)).map(({ id }) => id))
  const gatewayOf = ({ id }: Row) => {
    const other = column ? widest(linksTo(graph, id))?.from : widest(linksFrom(graph, id))?.to
    return other && gateways.has(other) && !isGateway(column) ? other : ''
  }
  const folds = [...groupBy(small, (row) => `folded ${column} ${gatewayOf(row)}`)].filter(
    ([id, members]) => members.length > 1 && !opened.has(id),
  )
  const into = new Map(folds.flatMap(([id, members]) => members.map((member) => [member.id, id])))
  const noun = column === graph.last ? 'destinations' : 'groups'
  const foldedRows = folds.map(([id, members]): Row => {
    const total = (key: 'rate' | 'filtered' | 'agents' | 'reporting') => sum(members, (member) => member[key])
    const sums = {
      rate: total('rate'),
      filtered: total('filtered'),
      agents: total('agents'),
      reporting: total('reporting'),
    }
    const isUnconfirmed = members.some((member) => member.isUnconfirmed)
    return { ...EMPTY_ROW, ...sums, isUnconfirmed, id, kind: 'folded', name: `${members.length} more ${noun}`, column }
  })
  const links = graph.links.map((link) => ({
    ...link,
    from: into.get(link.from) ?? link.from,
    to: into.get(link.to) ?? link.to,
  }))
  return { ...graph, rows: [...graph.rows.filter(({ id }) => !into.has(id)), ...foldedRows], links: merged(links) }
}

const merged = (links: Link[]) =>
  [...groupBy(links, ({ from, to }) => `${from}\n${to}`).values()].map((same) => ({
    ...same[0]!,
    sent: sum(same, ({ sent }) => sent),
    isUnconfirmed: same.some(({ isUnconfirmed }) => isUnconfirmed),
    failed: sum(same, ({ failed }) => failed),
    stuck: sum(same, ({ stuck }) => stuck),
    losing: sum(same, ({ losing }) => losing),
  }))
