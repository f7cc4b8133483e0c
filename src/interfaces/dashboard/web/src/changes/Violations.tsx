import { Link } from '@tanstack/react-router'
import { useState } from 'react'
import type { ApiError } from '~/api/client'
import type { Violation } from '~/api/types'
import { count, sentence } from '~/domain/format'
import { placeOf, violationTone } from '~/domain/policies'
import { Coded } from '~/ui/Coded'
import { ToneIcon } from '~/ui/ToneIcon'
import classes from './Violations.module.css'

/** The number of violations that are shown at first. */
const SHOWN = 5

interface Props {
  items?: Violation[]
  /** The one that all violations share, and that the page has named already. */
  of?: 'group' | 'policy'
}

/** Says which group breaks which policy, and where. */
export function Violations({ items = [], of }: Props) {
  const [shown, setShown] = useState(SHOWN)
  if (!items.length) return null
  return (
    <ul className={classes.violations} aria-label="Violations">
      {items.slice(0, shown).map((violation, index) => (
        <Row key={index} violation={violation} of={of} />
      ))}
      {items.length > shown && (
        <li>
          <button type="button" className="link" onClick={() => setShown(Infinity)}>
            Show {count(items.length - shown)} more
          </button>
        </li>
      )}
    </ul>
  )
}

function Row({ violation, of }: { violation: Violation; of: Props['of'] }) {
  const { name, group, message, error } = violation
  const place = placeOf(violation)
  return (
    <li>
      <ToneIcon tone={violationTone(violation)} size={14} />
      <div>
        {of !== 'group' && (
          <Link to="/groups/$name" params={{ name: group }}>
            {group}
          </Link>
        )}
        {!of && ' breaks '}
        {of !== 'policy' && (
          <Link to="/admin/$subject" params={{ subject: 'policies' }}>
            {name}
          </Link>
        )}
        {place && ` on ${place}`}
        {of !== 'policy' && (
          <p>
            <Coded text={message} />
          </p>
        )}
        {error && <p>{sentence(`the policy cannot be evaluated: ${error}`)}</p>}
      </div>
    </li>
  )
}

/** The reason why the node refuses a change. */
export const RefusalReason = ({ problem }: { problem: ApiError }) => (
  <div role="alert">
    {problem.policies.length ? <Violations items={problem.policies} /> : problem.message}
    {problem.code === 'components_missing' &&
      problem.details.map(({ detail }) => <p key={detail}>{sentence(detail)}</p>)}
  </div>
)
