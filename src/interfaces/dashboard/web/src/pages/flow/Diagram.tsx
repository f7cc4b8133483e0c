import { Link } from '@tanstack/react-router'
import { useMemo, useRef, useState, type KeyboardEvent } from 'react'
import { rate } from '~/domain/figures'
import { is, printFilter } from '~/filter/terms'
import { Tag } from '~/ui/Tag'
import { DiagramRow } from './DiagramRow'
import { fold } from './fold'
import { linksTo, pathThrough, type Graph, type Row } from './graph'
import { rowAfter } from './keys'
import { layoutOf, STOP, type PlacedRow } from './layout'
import classes from './Diagram.module.css'

interface Props {
  graph: Graph
  width: number
  /** The name of the items, such as "log records". */
  items: string
  focus?: string
  onFocus: (name: string | undefined) => void
}

/** The way of one signal from its sources through gateways to its destinations. It is one tab stop. */
export function Diagram({ graph: whole, width, items, focus, onFocus }: Props) {
  const [opened, setOpened] = useState<ReadonlySet<string>>(new Set())
  const [current, setCurrent] = useState<string>()
  const [pointed, setPointed] = useState<string>()
  const svg = useRef<SVGSVGElement>(null)
  const graph = useMemo(() => fold(whole, opened), [whole, opened])
  const { rows, bands, columns, height } = useMemo(() => layoutOf(graph, width), [graph, width])
  const lit = rows.some(({ id }) => id === pointed) ? pathThrough(graph, [pointed!]) : graph
  const tabStop = rows.find(({ id }) => id === current) ?? rows[0]
  const moveTo = (id?: string) =>
    id && svg.current?.querySelector<SVGElement>(`[data-row="${CSS.escape(id)}"]`)?.focus()
  const choose = (row: Row) => {
    if (row.kind !== 'folded') return onFocus(row.name === focus ? undefined : row.name)
    setOpened(new Set([...opened, row.id]))
  }
  const onKeyDown = (event: KeyboardEvent, row: Row) => {
    if (event.key === 'Enter' || event.key === ' ') {
      // A folded row disappears when it opens, and would take the focus with it.
      if (row.kind === 'folded')
        moveTo(rowAfter('ArrowUp', row, { ...graph, rows }) ?? rows.find(({ kind }) => kind !== 'folded')?.id)
      choose(row)
    } else if (event.key === 'Escape') onFocus(undefined)
    else if (event.key.startsWith('Arrow') && !event.altKey) moveTo(rowAfter(event.key, row, { ...graph, rows }))
    else return
    event.preventDefault()
  }
  const isVague = (id: string) => rows.some((row) => row.id === id && (row.kind === 'folded' || row.kind === 'others'))
  return (
    <svg
      ref={svg}
      className={classes.diagram}
      viewBox={`0 0 ${width} ${height}`}
      role="group"
      aria-label={`The way of ${items}`}
    >
      <Hatching />
      {columns.map((x, column) => (
        <text key={x} className={classes.detail} x={column === graph.last ? x + 16 : column && x} y={14}>
          {column === graph.last ? 'Destinations' : column ? 'Gateways' : 'Sources'}
        </text>
      ))}
      {bands.map(({ link, sent, failed }) => (
        <g key={`${link.from} ${link.to}`} data-dimmed={!lit.links.includes(link) || undefined}>
          {sent && (
            <path
              className={classes.sent}
              data-unconfirmed={link.isUnconfirmed || undefined}
              data-vague={isVague(link.from) || isVague(link.to) || undefined}
              d={sent}
            />
          )}
          {failed && <path className={classes.failed} d={failed} />}
        </g>
      ))}
      {rows.map((row) => (
        <g key={row.id} data-dimmed={!lit.rows.some(({ id }) => id === row.id) || undefined}>
          <DiagramRow
            row={row}
            graph={graph}
            width={width}
            isExact={row.id === pointed}
            tabIndex={row === tabStop ? 0 : -1}
            aria-pressed={row.kind === 'folded' ? undefined : row.name === focus}
            onClick={() => choose(row)}
            onKeyDown={(event) => onKeyDown(event, row)}
            onPointerEnter={() => setPointed(row.id)}
            onPointerLeave={() => setPointed(undefined)}
            onFocus={() => {
              setCurrent(row.id)
              setPointed(row.id)
            }}
            onBlur={() => setPointed(undefined)}
          />
          <Loss row={row} graph={graph} />
        </g>
      ))}
    </svg>
  )
}

const Hatching = () => (
  <defs>
    {['bad', 'warn'].map((tone) => (
      <pattern
        key={tone}
        id={`hatched-${tone}`}
        data-tone={tone}
        width={6}
        height={6}
        patternUnits="userSpaceOnUse"
        patternTransform="rotate(45)"
      >
        <rect width={6} height={6} fill="var(--tone-tint)" />
        <rect width={1.5} height={6} fill="var(--tone-fill)" />
      </pattern>
    ))}
  </defs>
)

/** The end of the failed items. Its label leads to the agents that lose them. */
function Loss({ row: { id, x, loss }, graph }: { row: PlacedRow; graph: Graph }) {
  if (!loss) return null
  const senders = linksTo(graph, id).filter(({ failed, losing }) => failed + losing > 0)
  const groups = graph.rows.filter((row) => senders.some(({ from }) => from === row.id)).map(({ name }) => name)
  return (
    <Link to="/agents" search={{ filter: printFilter([is('flow', 'losing'), is('group', ...groups)]) }} tabIndex={-1}>
      <rect
        data-tone="bad"
        className={classes.cap}
        x={x - STOP - 1}
        y={loss.y - 2}
        width={3}
        height={loss.height + 4}
        rx={1}
      />
      <Tag x={x - STOP + 7} y={loss.y + Math.max(loss.height / 2 + 4.5, 9)} tone="bad">
        {loss.failed > loss.stuck ? `${rate(loss.failed)} failed` : 'stuck'}
      </Tag>
    </Link>
  )
}
