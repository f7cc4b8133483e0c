import type { ReactNode } from 'react'
import classes from './Table.module.css'

interface Props {
  /** The headings, without that of the actions. `false` leaves a column out. */
  columns: (string | false)[]
  /** The headings of the columns with numbers. */
  numbers?: string[]
  /** Whether each row ends with a cell of buttons. */
  hasActions?: boolean
  className?: string
  /** The rows. */
  children: ReactNode
}

/** A table of up to eight columns. In a narrow window, each row is a block that repeats the headings. */
export function Table({ columns, numbers = [], hasActions, className = '', children }: Props) {
  const headings = columns.filter((heading) => heading !== false)
  const style = Object.fromEntries(headings.map((heading, index) => [`--heading-${index + 1}`, `"${heading}"`]))
  return (
    <table className={`${classes.table} ${classes.stacks} ${className}`} style={style} data-actions={hasActions}>
      <thead>
        <tr>
          {headings.map((heading) => (
            <th key={heading} className={numbers.includes(heading) ? classes.number : undefined}>
              {heading}
            </th>
          ))}
          {hasActions && (
            <th>
              <span className="unseen">Actions</span>
            </th>
          )}
        </tr>
      </thead>
      <tbody>{children}</tbody>
    </table>
  )
}
