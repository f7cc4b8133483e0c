/** The failure of a version, which appears wherever the version does. */
import { Link } from '@tanstack/react-router'
import type { VersionFailure } from '~/api/types'
import { listed, sentence } from '~/domain/format'
import { groupBy } from '~/domain/group-by'
import { useCanOpenGroup } from '~/session/team'
import { Coded } from '~/ui/Coded'
import { Note } from '~/ui/Note'
import { Clock } from '~/ui/Time'
import { Toned } from '~/ui/Toned'

/** Returns one line for each version, with the groups in which it has failed. `isNamed` leaves out the version. */
const linesOf = (failures: VersionFailure[], isNamed = false) =>
  [...groupBy(failures, ({ configuration, version }) => `${configuration}@${version}`)].map(
    ([name, same]) => `${isNamed ? 'Failed' : `${name} failed`} in ${listed(same.map(({ group }) => group))}`,
  )

export const failuresOf = (failures: VersionFailure[] = [], version?: number) =>
  failures.filter((failure) => failure.version === version)

/** One mark for each version. `isNamed` says that the version stands beside it already. */
export const FailureMarks = ({ failures = [], isNamed }: { failures?: VersionFailure[]; isNamed?: boolean }) =>
  linesOf(failures, isNamed).map((line, index) => (
    <div key={index}>
      <Toned tone="bad">{line}</Toned>
    </div>
  ))

/** A banner with the reason of the first failure. */
export function FailureNote({ failures = [] }: { failures?: VersionFailure[] }) {
  const canOpenGroup = useCanOpenGroup()
  const [first] = failures
  if (!first) return null
  const link = canOpenGroup(first.group) && (
    <Link className="link" to="/groups/$name" params={{ name: first.group }}>
      Show {first.group}
    </Link>
  )
  return (
    <Note
      tone="bad"
      title={
        <>
          {linesOf(failures).join('; ')} at <Clock at={first.since} />
        </>
      }
      actions={link}
    >
      <Coded text={sentence(first.reason)} />
    </Note>
  )
}

/** Adds the failure of a version to its label in a select. */
export const versionLabel = (label: string, failures: VersionFailure[] | undefined, version: number) =>
  failuresOf(failures, version).length ? `${label} (failed)` : label
