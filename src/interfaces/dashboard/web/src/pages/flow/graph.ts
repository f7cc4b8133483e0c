/** The groups and destinations of one signal, and the links between them. */
import type { FleetFlow, Signal } from '~/api/types'
import { sum } from '~/domain/figures'
import { hasTraffic, NOISE, QUEUE_WARNING, stuckOn } from '~/domain/flow'

export interface Row {
  id: string
  /** `others` stands for the senders that only their gateways see. */
  kind: 'group' | 'destination' | 'others' | 'folded'
  name: string
  /** The cluster, if the graph spans several. */
  region?: string
  column: number
  /** The items per second that a group accepts, or that reach a destination. */
  rate: number
  filtered: number
  refused: number
  agents: number
  reporting: number
  /** The fill level of the fullest queue for a destination. */
  queue: number
  /** Whether the delivery to a destination cannot be judged. */
  isUnconfirmed?: boolean
}

export interface Link {
  from: string
  to: string
  /** The items per second that leave by this link, including those that `isUnconfirmed` refers to. */
  sent: number
  /** Whether some exporters do not confirm that the items arrive. */
  isUnconfirmed?: boolean
  failed: number
  /** The items per second that wait in queues, while exporters retry. */
  stuck: number
  /** The agents that lose data on this link. */
  losing: number
}

export interface Graph {
  rows: Row[]
  links: Link[]
  /** The column of the destinations. Sources are in column 0, and gateways in between. */
  last: number
}

export const EMPTY_ROW = { rate: 0, filtered: 0, refused: 0, agents: 0, reporting: 0, queue: 0 }
const OTHERS = 'others'

const idOf = (isGroup: boolean, name: string, region = '') => `${isGroup ? 'group' : 'host'} ${region} ${name}`

export const linksTo = ({ links }: Pick<Graph, 'links'>, id: string) => links.filter(({ to }) => to === id)
export const linksFrom = ({ links }: Pick<Graph, 'links'>, id: string) => links.filter(({ from }) => from === id)

/** The items per second that take a link, whether they arrive or not. */
export const loadOf = ({ sent, failed, stuck }: Link) => sent + failed + stuck

export const widest = (links: Link[]) => links.toSorted((a, b) => loadOf(b) - loadOf(a))[0]

export const hasProblem = (graph: Graph, { id, refused, queue }: Row) =>
  refused > 0 ||
  queue >= QUEUE_WARNING ||
  graph.links.some(({ from, to, failed, losing }) => (from === id || to === id) && failed + losing > 0)

export function graphOf(flow: FleetFlow, signal: Signal): Graph {
  const edges = flow.edges.filter(
    (edge) => edge.signal === signal && edge.sent + edge.unconfirmed + edge.failed + edge.losing > 0,
  )
  const links = edges.map((edge): Link => {
    const { from, to, to_group, region, unconfirmed, failed, losing } = edge
    const [sent, isUnconfirmed] = [edge.sent + unconfirmed, unconfirmed > 0]
    const stuck = stuckOn(flow, edge)
    return {
      from: idOf(true, from, region),
      to: idOf(to_group, to, region),
      sent,
      isUnconfirmed,
      failed,
      stuck,
      losing,
    }
  })
  const linked = new Set(links.flatMap(({ from, to }) => [from, to]))
  const spansRegions = new Set(flow.groups.map(({ region }) => region)).size > 1
  const named = (isGroup: boolean, name: string, region?: string) => ({
    ...EMPTY_ROW,
    id: idOf(isGroup, name, region),
    name,
    region: spansRegions ? region : undefined,
  })
  const groups = flow.groups.filter(
    ({ name, region, signals }) => hasTraffic(signals[signal]) || linked.has(idOf(true, name, region)),
  )
  const tiers = [...new Set([0, ...groups.map(({ tier }) => tier)])].sort((a, b) => a - b)
  const rows = groups.map(({ name, region, tier, agents, signals }): Row => {
    const { accepted: rate, filtered, refused } = signals[signal]
    const counts = { agents: agents.total, reporting: agents.reporting }
    return {
      ...named(true, name, region),
      kind: 'group',
      column: tiers.indexOf(tier),
      rate,
      filtered,
      refused,
      ...counts,
    }
  })
  const hosts = new Map(
    flow.destinations
      .filter((host) => host.signal === signal)
      .map((host) => [idOf(false, host.name, host.region), host]),
  )
  for (const { to, region } of edges.filter(({ to_group }) => !to_group)) {
    const row = named(false, to, region)
    if (rows.some(({ id }) => id === row.id)) continue
    const { agents = 0, unconfirmed, fullest_queue } = hosts.get(row.id) ?? {}
    const rate = sum(linksTo({ links }, row.id), ({ sent }) => sent)
    const [queue, isUnconfirmed] = [fullest_queue?.share ?? 0, Boolean(unconfirmed)]
    rows.push({ ...row, kind: 'destination', column: tiers.length, rate, agents, queue, isUnconfirmed })
  }
  const columns = new Map(rows.map(({ id, column }) => [id, column]))
  // A link within a cycle of groups has no direction in which it could be drawn.
  const forward = links.filter(({ from, to }) => (columns.get(from) ?? Infinity) < (columns.get(to) ?? 0))
  return withOthers({ rows, links: forward, last: tiers.length })
}

/** Adds a source for the items that gateways accept beyond those of their known senders. */
function withOthers(graph: Graph): Graph {
  const links = graph.rows
    .filter(({ kind, column }) => kind === 'group' && column > 0)
    .flatMap(({ id, rate }): Link[] => {
      const rest = rate - sum(linksTo(graph, id), ({ sent }) => sent)
      return rest > rate * NOISE ? [{ from: OTHERS, to: id, sent: rest, failed: 0, stuck: 0, losing: 0 }] : []
    })
  if (!links.length) return graph
  const rate = sum(links, ({ sent }) => sent)
  const others: Row = { ...EMPTY_ROW, id: OTHERS, kind: 'others', name: 'Other senders', column: 0, rate }
  return { ...graph, rows: [...graph.rows, others], links: [...graph.links, ...links] }
}

/** Keeps the rows and links through which the data of these rows passes, before and after them. */
export function pathThrough(graph: Graph, ids: string[]): Graph {
  const follow = (near: 'from' | 'to', far: 'from' | 'to') => {
    const reached = new Set(ids)
    // A set also visits the entries that are added meanwhile.
    for (const id of reached) for (const link of graph.links) if (link[near] === id) reached.add(link[far])
    return reached
  }
  const [after, before] = [follow('from', 'to'), follow('to', 'from')]
  return {
    ...graph,
    rows: graph.rows.filter(({ id }) => after.has(id) || before.has(id)),
    links: graph.links.filter(({ from, to }) => after.has(from) || before.has(to)),
  }
}
