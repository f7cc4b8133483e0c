/** Moves through the diagram with the arrow keys. */
import { linksFrom, linksTo, widest, type Graph, type Row } from './graph'

/** Up and Down stay in the column, and Left and Right follow the widest band. `rows` is in the order of the screen. */
export function rowAfter(key: string, { id, column }: Row, graph: Pick<Graph, 'rows' | 'links'>): string | undefined {
  const ids = graph.rows.filter((row) => row.column === column).map((row) => row.id)
  if (key === 'ArrowUp') return ids[ids.indexOf(id) - 1]
  if (key === 'ArrowDown') return ids[ids.indexOf(id) + 1]
  if (key === 'ArrowLeft') return widest(linksTo(graph, id))?.from
  return key === 'ArrowRight' ? widest(linksFrom(graph, id))?.to : undefined
}
