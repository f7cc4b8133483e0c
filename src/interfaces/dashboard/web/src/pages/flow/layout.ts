/** Places the rows and bands of the diagram. All measures are pixels. */
import { sum } from '~/domain/figures'
import { groupBy } from '~/domain/group-by'
import { loadOf, type Graph, type Link, type Row } from './graph'

export const BAR = 6
export const SOURCE_LABEL = 196
export const DESTINATION_LABEL = 240
/** A band of failed items stops this far before its target, which leaves room for its label. */
export const STOP = 112
/** The height of the two lines that name a source or a destination. */
export const LABEL = 34
/** The height of one further line. */
export const LINE = 18

const SPAN_MIN = 280
const TOP = 32
const GAP = 12
const THINNEST = 4
const LANE = 130
const LOSS_GAP = 5

/** A row, or the place at which a link passes a column between its rows. */
interface Slot {
  row?: Row
  /** Orders slots that have the same neighbours. */
  name: string
  column: number
  ins: Leg[]
  outs: Leg[]
  /** The top and the height of the bar. */
  y: number
  height: number
}

/** The part of a link between two neighbouring columns, with the top of its bands at both ends. */
interface Leg {
  link: Link
  from: Slot
  to: Slot
  start: number
  end: number
  failedEnd: number
}

export interface PlacedRow extends Row {
  x: number
  y: number
  height: number
  /** The stub of the filtered items. */
  stub?: { y: number; height: number }
  /** The place at which the failed and the stuck items for this row stop. */
  loss?: { y: number; height: number; failed: number; stuck: number; losing: number }
}

export interface Band {
  link: Link
  /** The outlines of the delivered and of the failed items. */
  sent?: string
  failed?: string
}

export interface Layout {
  /** The rows by column, and from top to bottom. */
  rows: PlacedRow[]
  bands: Band[]
  /** The left edge of the bars of each column. */
  columns: number[]
  height: number
}

/** The width below which the labels of a graph would collide. */
export const leastWidth = ({ last }: Graph) => SOURCE_LABEL + DESTINATION_LABEL + last * SPAN_MIN

/** Returns the slots of each column. Their order ignores rates, so that a refresh moves no row. */
function slotsOf({ rows, links, last }: Graph): Slot[][] {
  const columns = Array.from({ length: last + 1 }, (): Slot[] => [])
  const add = (column: number, name: string, row?: Row) => {
    const slot: Slot = { row, name, column, ins: [], outs: [], y: 0, height: 0 }
    columns[column]!.push(slot)
    return slot
  }
  const isNamed = ({ kind }: Row) => kind === 'group' || kind === 'destination'
  const slots = new Map(rows.map((row) => [row.id, add(row.column, `${isNamed(row) ? 0 : 1} ${row.id}`, row)]))
  for (const link of links) {
    const target = slots.get(link.to)!
    for (let from = slots.get(link.from)!; from !== target;) {
      const to = from.column + 1 === target.column ? target : add(from.column + 1, `2 ${link.to} ${link.from}`)
      const leg = { link, from, to, start: 0, end: 0, failedEnd: 0 }
      from.outs.push(leg)
      to.ins.push(leg)
      from = to
    }
  }
  const order = (column: number, neighbours: (slot: Slot) => Slot[]) => {
    const middle = (slot: Slot) =>
      sum(neighbours(slot), (other) => columns[other.column]!.indexOf(other)) / (neighbours(slot).length || 1)
    columns[column]!.sort((a, b) => middle(a) - middle(b) || a.name.localeCompare(b.name, 'en', { numeric: true }))
  }
  order(1, () => [])
  order(0, ({ outs }) => outs.map(({ to }) => to))
  for (let column = 2; column <= last; column++) order(column, ({ ins }) => ins.map(({ from }) => from))
  return columns
}

/** The widths of bands, which are proportional to their rates. */
function scaleOf({ rows, links }: Graph, columns: Slot[][]) {
  const through = ({ row, ins, outs }: Slot) =>
    Math.max(...[ins, outs].map((legs) => sum(legs, ({ link }) => loadOf(link)))) + (row?.filtered ?? 0)
  const most = Math.max(...columns.map((slots) => sum(slots, through)))
  const ink = Math.min(300, 70 + 10 * (rows.length + links.length))
  const thick = (rate: number) => (rate > 0 ? Math.max(THINNEST, (rate / most) * ink) : 0)
  // An exporter that still retries has a band, even if copies for other exporters hide its items.
  const failed = (link: Link) => thick(link.failed + link.stuck) || (link.losing > 0 ? THINNEST : 0)
  return {
    thick,
    sent: (link: Link) => thick(link.sent),
    failed,
    both: (link: Link) => thick(link.sent) + failed(link),
  }
}

type Scale = ReturnType<typeof scaleOf>

/** Returns the height of a bar, and the room that its labels and its losses need above and below it. */
function measure({ row, column, ins, outs }: Slot, scale: Scale, last: number) {
  const leaving = sum(outs, ({ link }) => scale.both(link))
  if (!row) return { height: leaving, above: 0, below: 0 }
  const arriving = sum(ins, ({ link }) => scale.sent(link))
  const failed = sum(ins, ({ link }) => scale.failed(link))
  const height = Math.max(THINNEST, arriving, leaving + scale.thick(row.filtered))
  const isGateway = column > 0 && column < last
  const margin = isGateway ? 0 : Math.max(0, LABEL - height) / 2
  const refusal = row.refused > 0 ? LINE : 0
  const loss = failed && arriving + LOSS_GAP + Math.max(failed, LINE) - height
  const stub = row.filtered && leaving + LINE - height
  const below = Math.max(margin + (isGateway ? 0 : refusal), loss, stub)
  return { height, above: isGateway ? LINE + 4 + refusal : margin, below }
}

/** Spreads the slots of every column over the height of the tallest, and returns that height. */
function stack(columns: Slot[][], scale: Scale): number {
  const measured = columns.map((slots) => slots.map((slot) => ({ slot, ...measure(slot, scale, columns.length - 1) })))
  const needs = measured.map((slots) => sum(slots, ({ above, height, below }) => above + height + below))
  const room = Math.max(...needs.map((need, column) => need + (columns[column]!.length - 1) * GAP * 1.5))
  for (const [column, slots] of measured.entries()) {
    // The column has half a gap at each end, unless that would leave too little between its slots.
    const free = room - needs[column]!
    const gap = Math.max(free / slots.length, Math.min(GAP * 3, free / Math.max(1, slots.length - 1)))
    let y = TOP + (free - gap * (slots.length - 1)) / 2
    for (const { slot, above, height, below } of slots) {
      Object.assign(slot, { y: y + above, height })
      y += above + height + below + gap
    }
  }
  return TOP + room + GAP
}

/** Stacks the legs at both sides of a slot in the order of their other ends. */
function attach({ row, y, ins, outs }: Slot, scale: Scale) {
  let [left, right] = [y, y]
  for (const leg of outs.sort((a, b) => a.to.y - b.to.y)) {
    leg.start = right
    right += scale.both(leg.link)
  }
  for (const leg of ins.sort((a, b) => a.from.y - b.from.y)) {
    leg.end = left
    left += scale.sent(leg.link)
  }
  if (row) left += LOSS_GAP
  for (const leg of ins) {
    leg.failedEnd = left
    left += scale.failed(leg.link)
  }
}

/** Outlines a band that runs through its legs. It is level beside each bar, so that it crosses no label there. */
function outline(legs: Leg[], columns: number[], ends: (leg: Leg) => [number, number], width: number, stop: number) {
  const [top, bottom]: [string[], string[]] = [[], []]
  // The inset leaves a seam between neighbouring bands.
  const [inset, height] = [0.75, width - 1.5]
  for (const leg of legs) {
    const [left, right] = [columns[leg.from.column]! + BAR, columns[leg.to.column]!]
    const lane = Math.min(LANE, (right - left) * 0.3)
    const hasLoss = leg.to.row && leg.to.ins.some(({ link }) => link.failed + link.losing > 0)
    const [a, b] = [left + lane, right - (hasLoss ? STOP + 4 : leg.to.outs.length ? 24 : lane)]
    const [y0, y1] = ends(leg).map((y) => y + inset) as [number, number]
    const [middle, end] = [(a + b) / 2, leg.to.row ? right - stop : right]
    top.push(`${left} ${y0}H${a}C${middle} ${y0} ${middle} ${y1} ${b} ${y1}H${end}`)
    bottom.unshift(
      `${end} ${y1 + height}H${b}C${middle} ${y1 + height} ${middle} ${y0 + height} ${a} ${y0 + height}H${left}`,
    )
  }
  return `M${[...top, ...bottom].join('L')}z`
}

function placed({ y, height, ins, outs }: Slot, row: Row, x: number, scale: Scale): PlacedRow {
  const total = (legs: Leg[], value: (link: Link) => number) => sum(legs, ({ link }) => value(link))
  const stub = { y: y + total(outs, scale.both), height: scale.thick(row.filtered) }
  const loss = {
    y: ins[0]?.failedEnd ?? 0,
    height: total(ins, scale.failed),
    failed: total(ins, ({ failed }) => failed),
    stuck: total(ins, ({ stuck }) => stuck),
    losing: total(ins, ({ losing }) => losing),
  }
  return { ...row, x, y, height, stub: stub.height ? stub : undefined, loss: loss.height ? loss : undefined }
}

export function layoutOf(graph: Graph, width: number): Layout {
  const slots = slotsOf(graph)
  const scale = scaleOf(graph, slots)
  const height = stack(slots, scale)
  const all = slots.flat()
  for (const slot of all) attach(slot, scale)
  const span = (width - SOURCE_LABEL - DESTINATION_LABEL) / graph.last
  const columns = slots.map((_, column) => Math.round(SOURCE_LABEL + column * span))
  const legsOf = groupBy(
    all.flatMap(({ outs }) => outs),
    ({ link }) => link,
  )
  const bands = [...legsOf].map(([link, legs]): Band => {
    const [sent, failed] = [scale.sent(link), scale.failed(link)]
    return {
      link,
      sent: sent ? outline(legs, columns, ({ start, end }) => [start, end], sent, 0) : undefined,
      failed: failed ? outline(legs, columns, (leg) => [leg.start + sent, leg.failedEnd], failed, STOP) : undefined,
    }
  })
  const rows = all.flatMap((slot) => (slot.row ? placed(slot, slot.row, columns[slot.column]!, scale) : []))
  return { rows, bands, columns, height }
}
