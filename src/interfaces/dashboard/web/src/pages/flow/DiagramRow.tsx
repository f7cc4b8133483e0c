import type { SVGProps } from 'react'
import { exactRate, rate, share } from '~/domain/figures'
import { QUEUE_WARNING } from '~/domain/flow'
import { agents, count, shortened } from '~/domain/format'
import type { Tone } from '~/domain/tones'
import { Tag } from '~/ui/Tag'
import type { Graph } from './graph'
import { BAR, DESTINATION_LABEL, LABEL, LINE, SOURCE_LABEL, type PlacedRow } from './layout'
import classes from './Diagram.module.css'

interface Props extends Omit<SVGProps<SVGGElement>, 'width'> {
  row: PlacedRow
  graph: Graph
  width: number
  isExact: boolean
}

/** The mean width of a letter of a name, in pixels. */
const LETTER = 6.7
const GATEWAY_LABEL = 220

const nameOf = ({ name, region }: PlacedRow) => (region ? `${region}: ${name}` : name)

/** Returns the second line of a row, which has a tone if it names a problem. */
function detailOf(row: PlacedRow, isDestination: boolean): { text: string; tone?: Tone } {
  const { kind, loss, queue, reporting } = row
  if (kind === 'others') return { text: 'seen only by gateways' }
  if (!isDestination)
    return { text: reporting < row.agents ? `${count(reporting)} of ${agents(row.agents)} report` : agents(row.agents) }
  if (loss) {
    const what = loss.failed > loss.stuck ? `${share(loss.failed / (row.rate + loss.failed))} fail` : 'Not delivered'
    return { tone: 'bad', text: loss.losing ? `${what}, on ${agents(loss.losing)}` : what }
  }
  if (queue >= QUEUE_WARNING) return { tone: 'warn', text: `A queue is ${share(queue)} full` }
  if (row.isUnconfirmed) return { text: 'Cannot be judged' }
  return { text: kind === 'folded' ? 'none has a problem' : `from ${agents(row.agents)}` }
}

function sentenceOf(row: PlacedRow, isDestination: boolean) {
  const rates = {
    accepted: row.rate,
    filtered: row.filtered,
    refused: row.refused,
    'failed on the way': row.loss?.failed,
  }
  const parts = Object.entries(rates).flatMap(([word, value]) => (value ? `${exactRate(value)} ${word}` : []))
  return `${nameOf(row)}: ${[...parts, detailOf(row, isDestination).text].join(', ')}.`
}

/** A bar with its labels, as one button. */
export function DiagramRow({ row, graph, width, isExact, ...button }: Props) {
  const { x, y, height, column, stub, refused } = row
  const isDestination = column === graph.last
  const isGateway = column > 0 && !isDestination
  const amount =
    row.kind === 'group' && !row.reporting && !row.rate ? rate(null) : (isExact ? exactRate : rate)(row.rate)
  const [left, room] = isGateway
    ? [x, GATEWAY_LABEL]
    : isDestination
      ? [x + 16, DESTINATION_LABEL - 16]
      : [0, SOURCE_LABEL - 10]
  const name = shortened(nameOf(row), Math.floor((room - 6) / LETTER) - amount.length)
  const top = isGateway ? y - LINE - 4 - (refused && LINE) : y + (height - LABEL) / 2
  const refusalAt = isGateway ? top + LINE + 13 : top + LABEL + 13
  const [from, to] = [Math.min(top, y), Math.max(y + height, isGateway ? 0 : top + LABEL + (refused && LINE))]
  const detail = detailOf(row, isDestination)
  return (
    <g className={classes.row} data-row={row.id} data-kind={row.kind} role="button" {...button}>
      <title>{sentenceOf(row, isDestination)}</title>
      <rect
        className={classes.area}
        x={Math.min(left, x) - 4}
        y={from - 2}
        width={isGateway ? 180 : room + 24}
        height={to - from + 4}
        rx={4}
      />
      <rect className={classes.bar} x={x} y={y} width={BAR} height={height} rx={1.5} />
      <text x={left} y={top + 14}>
        <tspan className={classes.name}>{name}</tspan>
        {isGateway && <tspan dx={8}>{amount}</tspan>}
      </text>
      {!isGateway && (
        <>
          <text x={isDestination ? width : room} y={top + 14} textAnchor="end">
            {amount}
          </text>
          {detail.tone ? (
            <Tag x={left} y={top + 31} tone={detail.tone}>
              {detail.text}
            </Tag>
          ) : (
            <text className={classes.detail} x={left} y={top + 30}>
              {detail.text}
            </text>
          )}
        </>
      )}
      {refused > 0 && <Tag x={left} y={refusalAt} tone="warn">{`${rate(refused)} refused`}</Tag>}
      {refused > 0 && !isGateway && (
        <g data-tone="warn">
          <rect className={classes.refused} x={x - 50} y={refusalAt - 7} width={44} height={5} />
          <rect className={classes.cap} x={x - 6} y={refusalAt - 10} width={3} height={11} rx={1} />
        </g>
      )}
      {stub && (
        <>
          <path
            className={classes.filtered}
            d={`M${x + BAR} ${stub.y + 1.5}h18q3 0 3 3v${Math.max(0, stub.height - 8)}q0 3 -3 3h-18`}
          />
          <Tag
            x={x + BAR + 26}
            y={stub.y + Math.max(stub.height / 2 + 5, 14)}
            tone="filtered"
          >{`${rate(row.filtered)} filtered`}</Tag>
        </>
      )}
    </g>
  )
}
