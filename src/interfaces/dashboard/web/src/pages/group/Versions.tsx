import { useQuery } from '@tanstack/react-query'
import { configurationQuery } from '~/api/configurations'
import { SCOPE } from '~/api/scope'
import type { Group } from '~/api/types'
import { count, listed, versionName } from '~/domain/format'
import { versionsOf, type VersionInGroup } from '~/domain/group'
import { GroupProgress } from '~/fleet/GroupProgress'
import { SourceLink } from '~/parts/SourceLink'
import { Empty } from '~/ui/Empty'
import { Section } from '~/ui/Section'
import table from '~/ui/Table.module.css'
import { Time } from '~/ui/Time'
import { Toned } from '~/ui/Toned'
import classes from './GroupPage.module.css'

/** The versions that the group is assigned, runs, or can return to. */
export function Versions({ group }: { group: Group }) {
  const versions = versionsOf(group)
  return (
    <Section
      title="Configuration"
      aside={
        group.configuration && (
          <span className={classes.aside}>
            <GroupProgress group={group} />
          </span>
        )
      }
    >
      {versions.length ? (
        <div className={classes.versions}>
          <table className={table.table}>
            <thead>
              <tr>
                <th>Version</th>
                <th>State</th>
                <th className={table.number}>Agents</th>
                {!SCOPE && <th>Comment</th>}
                {!SCOPE && <th className={table.number}>Saved</th>}
              </tr>
            </thead>
            <tbody>
              {versions.map((version) => (
                <Row key={`${versionName(version)} ${version.hash}`} {...version} />
              ))}
            </tbody>
          </table>
        </div>
      ) : (
        <Empty title="Nothing is assigned">The members keep what they run until you roll out a version.</Empty>
      )}
    </Section>
  )
}

function Row({ name, version, parts = [], tone, label, agents }: VersionInGroup) {
  // Stored versions do not leave their cluster.
  const { data } = useQuery({ ...configurationQuery(name), enabled: !SCOPE })
  const saved = data?.versions.find((one) => one.version === version)
  return (
    <tr>
      <td>
        <SourceLink className="link" name={name} version={version} />
        {parts.length > 0 && <p className={classes.detail}>with {listed(parts)}</p>}
      </td>
      <td>
        <Toned tone={tone}>{label}</Toned>
      </td>
      <td className={table.number}>{agents === undefined ? <span className="quiet">–</span> : count(agents)}</td>
      {!SCOPE && <td className={classes.comment}>{saved?.comment}</td>}
      {!SCOPE && (
        <td className={`quiet ${table.number}`}>
          {saved && (
            <>
              <Time at={saved.created_at} /> by {saved.created_by}
            </>
          )}
        </td>
      )}
    </tr>
  )
}
