import { useQuery } from '@tanstack/react-query'
import { Link } from '@tanstack/react-router'
import { useState } from 'react'
import { configurationsQuery } from '~/api/configurations'
import { matchingMembersQuery } from '~/api/counts'
import { SCOPE } from '~/api/scope'
import type { Group, Part } from '~/api/types'
import { agents, plural } from '~/domain/format'
import { blockOf } from '~/domain/group'
import { membersFilter } from '~/filter/terms'
import { FailureMarks, failuresOf } from '~/parts/Failures'
import { PartKind, Recipients } from '~/parts/PartKind'
import { SourceLink } from '~/parts/SourceLink'
import { Section } from '~/ui/Section'
import table from '~/ui/Table.module.css'
import { EditLink, HeadingButton } from './EditLink'
import { MergedFileDialog } from './MergedFileDialog'
import { PartsDialog } from './PartsDialog'
import classes from './GroupPage.module.css'

/** The configuration and the parts that a group is assigned, in the order in which they are merged. */
export function Parts({ group }: { group: Group }) {
  const [opened, setOpened] = useState<'parts' | 'file'>()
  const close = () => setOpened(undefined)
  const { configuration, parts = [] } = group
  if (!configuration) return null
  const title = configuration.revision_number ? `Parts of revision ${configuration.revision_number}` : 'Parts'
  return (
    <Section
      title={blockOf(group) ? `${title} (blocked)` : title}
      aside={
        <span className={classes.aside}>
          <HeadingButton onClick={() => setOpened('file')}>Show the {parts.length > 0 && 'merged '}file</HeadingButton>
          <EditLink what="parts" onClick={() => setOpened('parts')} />
        </span>
      }
    >
      {parts.length ? (
        <div className={classes.parts}>
          <table className={table.table}>
            <thead>
              <tr>
                <th>Version</th>
                <th>Kind</th>
                <th>Goes to</th>

                {!SCOPE && <th>Also used by</th>}
              </tr>
            </thead>
            <tbody>
              <Row group={group} name={configuration.name} version={configuration.version} />
              {parts.map((part, index) => (
                <Row key={index} group={group} name={part.name} version={part.version ?? undefined} part={part} />
              ))}
            </tbody>
          </table>
        </div>
      ) : (
        <p className={classes.remark}>
          The group has none. A part is another configuration that is merged into this one, for all members or some.
        </p>
      )}
      {opened === 'parts' && <PartsDialog group={group} onClose={close} />}
      {opened === 'file' && <MergedFileDialog group={group} onClose={close} />}
    </Section>
  )
}

function Row({ group, name, version, part }: { group: Group; name: string; version?: number; part?: Part }) {
  const selector = part?.selector ?? '*'
  const matching = useQuery({ ...matchingMembersQuery(group.name, selector), enabled: selector !== '*' }).data

  // Stored versions do not leave their cluster.
  const stored = useQuery({ ...configurationsQuery(name), enabled: !SCOPE }).data?.find((one) => one.name === name)
  const others = stored?.used_by.filter((user) => user.group !== group.name)
  return (
    <tr>
      <td>
        <SourceLink className="link" name={name} version={version} />
        {stored && stored.newest !== version && <p className={classes.detail}>newest is {stored.newest}</p>}
        <FailureMarks isNamed failures={failuresOf(stored?.failures, version)} />
      </td>
      <td>
        <PartKind part={part} />
      </td>
      <td>
        <Recipients part={part} />{' '}
        {matching !== undefined && (
          <Link className="quiet" to="/agents" search={{ filter: membersFilter(group.name, selector) }}>
            {agents(matching)}
          </Link>
        )}
      </td>
      {!SCOPE && (
        <td>
          {others?.length ? (
            <Link to="/configurations/$name" params={{ name }} search={{ tab: 'users' }}>
              {others.length === 1 ? others[0]?.group : plural(others.length, 'group')}
            </Link>
          ) : (
            others && <span className="quiet">No group</span>
          )}
        </td>
      )}
    </tr>
  )
}
