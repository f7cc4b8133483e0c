import { Link } from '@tanstack/react-router'
import classes from './UsedBy.module.css'

const SHOWN = 5

interface Props {
  /** A group without a version has only a blocked one. */
  users: { group: string; version: number | null; part?: boolean }[]
  newest: number
}

/** The groups that use a configuration or a secret, and which version where that is not the newest. */
export function UsedBy({ users, newest }: Props) {
  if (!users.length) return <span className="quiet">No group</span>
  return (
    <ul className={classes.groups}>
      {users.slice(0, SHOWN).map(({ group, version, part }) => (
        <li key={`${group} ${version}`}>
          <Link to="/groups/$name" params={{ name: group }}>
            {group}
          </Link>
          {part && <span className="quiet"> as a part</span>}
          {version !== newest && (
            <span className="quiet"> {version === null ? '(blocked)' : `on version ${version}`}</span>
          )}
        </li>
      ))}
      {users.length > SHOWN && <li className="quiet">and {users.length - SHOWN} more</li>}
    </ul>
  )
}
