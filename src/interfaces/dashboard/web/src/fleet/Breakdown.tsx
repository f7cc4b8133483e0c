import { Link } from '@tanstack/react-router'
import type { ReactNode } from 'react'
import type { StateView } from '~/domain/agent-state'
import { count } from '~/domain/format'
import { is, printFilter, type Term } from '~/filter/terms'
import { Status } from '~/ui/Status'
import classes from './Breakdown.module.css'

interface Props {
  title: string
  filterKey: string
  views: Record<string, StateView>
  counts: Record<string, number>
  /** The filter that all counted agents match. */
  within?: Term[]
  aside?: ReactNode
}

/** Agents by the values of one key of the filter. Each number links to its agents. */
export function Breakdown({ title, filterKey, views, counts, within = [], aside }: Props) {
  const shares = Object.entries(views)
    .map(([key, view]) => ({ key, ...view, count: counts[key] ?? 0 }))
    .filter((share) => share.count > 0)
  return (
    <div className={classes.breakdown}>
      <header>
        <span>{title}</span>
        <ul>
          {shares.map((share) => (
            <li key={share.key}>
              <Link
                to="/agents"
                search={{ filter: printFilter([...within, is(filterKey, share.key)]) }}
                title={share.about}
              >
                <Status view={share} /> <strong>{count(share.count)}</strong>
              </Link>
            </li>
          ))}
        </ul>
        {aside && <div className={classes.aside}>{aside}</div>}
      </header>
    </div>
  )
}
