import { IconChevronRight } from '@tabler/icons-react'
import { useState } from 'react'
import type { RecordChange } from '~/api/types'
import { clock } from '~/domain/figures'
import { capitalize, count, plural } from '~/domain/format'
import { orderFields, records } from '~/domain/samples'
import { Toned } from '~/ui/Toned'
import { FieldName, Masked } from './Names'
import classes from './Records.module.css'

interface Props {
  items: RecordChange[]
  /** The number of records that match, including those that the node has not sent. */
  total: number
  /** The headings of the two sides, or of the only one. */
  sides: [string, string] | [string]
  /** Whether a drop takes away a record that is delivered today. */
  isLoss?: boolean
}

/** The number of records that are shown at first, and that each click adds. */
const PAGE = 10

/** Lists records. One of them at a time shows its fields on each side. */
export function Records({ items, total, sides, isLoss }: Props) {
  const [opened, setOpened] = useState<number | undefined>(0)
  const [limit, setLimit] = useState(PAGE)
  const shown = items.slice(0, limit)
  return (
    <>
      <ul className={classes.records} aria-label="Records">
        {shown.map((item, index) => {
          const { time, severity, error, service, text } = (item.after ?? item.before)!
          const isOpen = index === opened
          return (
            <li key={index}>
              <button type="button" aria-expanded={isOpen} onClick={() => setOpened(isOpen ? undefined : index)}>
                <IconChevronRight size={14} aria-hidden />
                <code className="quiet">{time && clock(time, 'medium')}</code>
                <span className="clip" data-error={error || undefined}>
                  {capitalize(severity.toLowerCase())}
                </span>
                <span className="clip">
                  <Masked text={service} />
                </span>
                <code className={`clip ${classes.text}`}>
                  <Masked text={text} />
                </code>
                <span className={classes.fate}>
                  <Fate item={item} isLoss={isLoss} />
                </span>
              </button>
              {isOpen && <Fields item={item} sides={sides} />}
            </li>
          )
        })}
      </ul>
      {total > shown.length && (
        <p className={`quiet ${classes.more}`}>
          These are the first {count(shown.length)} of {records(total)}.{' '}
          {items.length > limit && (
            <button type="button" className="link" onClick={() => setLimit(limit + 4 * PAGE)}>
              Show more
            </button>
          )}
        </p>
      )}
    </>
  )
}

function Fate({ item: { before, after, changed_fields }, isLoss }: { item: RecordChange; isLoss?: boolean }) {
  if (!after) return isLoss ? <Toned tone="bad">Dropped</Toned> : 'Dropped'
  if (after.sensitive.length) return <Toned tone="warn">Personal data</Toned>
  return before ? changed_fields.length > 0 && plural(changed_fields.length, 'field') : 'New'
}

function Fields({ item, sides }: { item: RecordChange; sides: string[] }) {
  const [showsAll, setShowsAll] = useState(false)
  const { before, after, changed_fields, dropped_by } = item
  const { names, shown } = orderFields(item)
  const rows = showsAll ? names : names.slice(0, shown)
  const both = [before, after].slice(0, sides.length)
  const cell = (name: string, row: number, side: number) => {
    const value = both[side]?.fields[name]
    if (both[side]) {
      const differs = value !== undefined && (!before || !after || changed_fields.includes(name))
      return (
        <td key={side} data-change={differs ? (side ? 'added' : 'removed') : undefined}>
          <Masked text={value ?? ''} />
        </td>
      )
    }
    return (
      row === 0 && (
        <td key={side} rowSpan={rows.length + 1} className={classes.gone}>
          {side === 0 ? 'The record is new' : dropped_by ? `Dropped by ${dropped_by}` : 'The record does not arrive'}
        </td>
      )
    )
  }
  return (
    <table className={classes.sides}>
      <thead>
        <tr>
          {['Field', ...sides].map((heading, index) => (
            <th key={index}>{heading}</th>
          ))}
        </tr>
      </thead>
      <tbody>
        {rows.map((name, row) => (
          <tr key={name}>
            <th scope="row">
              <FieldName name={name} />
            </th>
            {both.map((_, side) => cell(name, row, side))}
          </tr>
        ))}
        <tr className={classes.rest}>
          <td>
            {names.length > shown && (
              <button type="button" className="link" aria-expanded={showsAll} onClick={() => setShowsAll(!showsAll)}>
                {showsAll ? 'Fewer fields' : plural(names.length - shown, 'more field')}
              </button>
            )}
          </td>
          {both.map((record, side) => record && <td key={side}>{plural(record.bytes, 'byte')}</td>)}
        </tr>
      </tbody>
    </table>
  )
}
