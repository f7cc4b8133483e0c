import { Link } from '@tanstack/react-router'
import type { VersionFailure } from '~/api/types'
import type { Use } from '~/domain/parts'
import { FailureMarks, failuresOf } from '~/parts/Failures'
import { PartKind, Recipients } from '~/parts/PartKind'
import { Empty } from '~/ui/Empty'
import { Table } from '~/ui/Table'
import classes from './ConfigurationPage.module.css'

/** The groups that are assigned a configuration, as their own or as a part. */
export function Users({ uses, newest, failures }: { uses: Use[]; newest: number; failures?: VersionFailure[] }) {
  if (!uses.length) {
    return <Empty title="No group uses it">Roll it out to a group, as its configuration or as a part.</Empty>
  }
  return (
    <Table columns={['Group', 'Assigned version', 'Kind', 'Goes to']} className={classes.users}>
      {uses.map(({ group, version, part }, index) => (
        <tr key={index}>
          <td>
            <Link className="link" to="/groups/$name" params={{ name: group.name }}>
              {group.name}
            </Link>
          </td>
          <td>
            {version}, {version === newest ? 'the newest' : 'older'}
            <FailureMarks isNamed failures={failuresOf(failures, version).filter((it) => it.group === group.name)} />
          </td>
          <td>
            <PartKind part={part} />
          </td>
          <td>
            <Recipients part={part} />
          </td>
        </tr>
      ))}
    </Table>
  )
}
