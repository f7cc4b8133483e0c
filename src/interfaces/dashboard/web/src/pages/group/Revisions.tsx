import { Button, NativeSelect } from '@mantine/core'
import { useQuery } from '@tanstack/react-query'
import { Link } from '@tanstack/react-router'
import { useState } from 'react'
import { revisionsQuery } from '~/api/groups'
import { rolloutQuery } from '~/api/rollouts'
import { SCOPE } from '~/api/scope'
import type { Group, Revision, Rollout } from '~/api/types'
import { RollBackDialog } from '~/changes/RollBackDialog'
import { count, sentence, versionName } from '~/domain/format'
import { knownVersions } from '~/domain/group'
import { isOpen, rolloutView } from '~/domain/rollout'
import type { Tone } from '~/domain/tones'
import { VolumeChange } from '~/flow/VolumeChange'
import { RevisionDiff } from '~/parts/RevisionDiff'
import { RoleButton } from '~/session/RoleButton'
import { Dialog } from '~/ui/Dialog'
import dialog from '~/ui/Dialog.module.css'
import { Empty } from '~/ui/Empty'
import { Loaded } from '~/ui/Loaded'
import { RevisionChip } from '~/ui/RevisionChip'
import { Section } from '~/ui/Section'
import { Table } from '~/ui/Table'
import table from '~/ui/Table.module.css'
import { Clock } from '~/ui/Time'
import { Toned } from '~/ui/Toned'
import classes from './GroupPage.module.css'

/** The number of revisions that are shown at first. */
const SHOWN = 6

/** A node that numbers no revisions knows only their versions. */
type Listed = Partial<Revision> & Pick<Revision, 'configuration'>

/** Returns the state of a revision in the words of its rollout, so that all pages agree. */
function stateOf({ configuration: { hash }, blocked, outcome }: Listed, group: Group, open?: Rollout): [string, Tone?] {
  if (open?.to.hash === hash) return [rolloutView(open).label, rolloutView(open).tone]
  if (blocked || group.blocked_hashes.includes(hash)) return ['Blocked', 'warn']
  if (group.settled?.hash === hash) return outcome === 'partly_reverted' ? ['Partly reverted', 'warn'] : ['In use']
  return [outcome && outcome !== 'succeeded' ? rolloutView({ state: outcome }).label : 'Earlier']
}

/** Everything that the group has been given to run, newest first. */
export function Revisions({ group }: { group: Group }) {
  const query = useQuery(revisionsQuery(group.name))
  const rollout = useQuery({ ...rolloutQuery(group.rollout ?? ''), enabled: Boolean(group.rollout) }).data
  const [isExpanded, setExpanded] = useState(false)
  const [compared, compare] = useState<number>()
  const [wanted, goBack] = useState<number>()
  const all: Listed[] = query.data?.length
    ? query.data
    : knownVersions(group).map((configuration) => ({ configuration }))
  const link = !SCOPE && (
    <Link className="link" to="/timeline" search={{ group: group.name, range: '7d' }}>
      Show the timeline
    </Link>
  )
  return (
    <Section title="Revisions" aside={link}>
      <Loaded query={query} rows={3}>
        {() =>
          all.length ? (
            <Table
              columns={['Revision', 'State', 'Agents', 'Created']}
              numbers={['Agents']}
              hasActions
              className={classes.revisions}
            >
              {all.slice(0, isExpanded ? undefined : SHOWN).map((revision) => (
                <Row
                  key={revision.number ?? revision.configuration.hash}
                  {...{ revision, group, rollout }}
                  onCompare={compare}
                  onGoBack={goBack}
                />
              ))}
            </Table>
          ) : (
            <Empty title="Nothing is assigned">The members keep what they run until you roll out a version.</Empty>
          )
        }
      </Loaded>
      {all.length > SHOWN && !isExpanded && (
        <Button mt={12} onClick={() => setExpanded(true)}>
          Show all {all.length}
        </Button>
      )}
      {compared && (
        <CompareDialog
          group={group.name}
          revisions={query.data ?? []}
          number={compared}
          onClose={() => compare(undefined)}
        />
      )}
      {wanted && <RollBackDialog group={group} revision={wanted} onClose={() => goBack(undefined)} />}
    </Section>
  )
}

interface RowProps {
  revision: Listed
  group: Group
  rollout?: Rollout
  onCompare: (number: number) => void
  onGoBack: (number: number) => void
}

function Row({ revision, group, rollout, onCompare, onGoBack }: RowProps) {
  const { number, configuration, summary, comment, commit, created_at, by, volume } = revision
  const [label, tone] = stateOf(revision, group, rollout && isOpen(rollout) ? rollout : undefined)
  const state = tone ? (
    <Toned tone={tone}>{label}</Toned>
  ) : (
    <span className={group.settled?.hash === configuration.hash ? undefined : 'quiet'}>{label}</span>
  )
  const agents = group.running.find(({ hash }) => hash === configuration.hash)?.agents
  return (
    <tr>
      <td>
        <div className={classes.revision}>
          <RevisionChip number={number ?? configuration.revision_number} tone={tone} />{' '}
          <div>
            {summary ?? configuration.revision_summary ?? versionName(configuration)}
            {comment && <p className="quiet">{comment}</p>}
            {volume && (
              <p className={classes.detail}>
                <VolumeChange volume={volume} />
              </p>
            )}
          </div>
        </div>
      </td>
      <td>
        {revision.rollout ? (
          <Link to="/rollouts/$id" params={{ id: revision.rollout }}>
            {state}
          </Link>
        ) : (
          state
        )}
      </td>
      <td className={table.number}>{agents ? count(agents) : <span className="quiet">–</span>}</td>
      <td className="quiet">
        {created_at && <Clock at={created_at} />} {by && `by ${by}`}
        {commit && (
          <p>
            commit <code title={commit}>{commit.slice(0, 7)}</code>
          </p>
        )}
      </td>
      <td>
        {number && !revision.current && !revision.blocked && (
          <RoleButton
            needs="operator"
            variant="subtle"
            aria-label={`Return to revision ${number}…`}
            why={revision.unavailable ? sentence(revision.unavailable) : undefined}
            onClick={() => onGoBack(number)}
          >
            Return to…
          </RoleButton>
        )}
        {number && (
          <Button variant="subtle" aria-label={`Compare revision ${number}…`} onClick={() => onCompare(number)}>
            Compare…
          </Button>
        )}
      </td>
    </tr>
  )
}

/** Shows the difference between any two revisions. */
function CompareDialog({
  group,
  revisions,
  number,
  onClose,
}: {
  group: string
  revisions: Revision[]
  number: number
  onClose: () => void
}) {
  const [to, setTo] = useState(number)
  const [from, setFrom] = useState<number>()
  const data = revisions.map((one) => ({ value: String(one.number), label: `Revision ${one.number}: ${one.summary}` }))
  return (
    <Dialog title={`Revisions of ${group}`} size={860} onClose={onClose}>
      <div className={dialog.row}>
        <NativeSelect
          size="xs"
          label="From"
          data={[{ value: '', label: 'The revision before' }, ...data]}
          value={from ?? ''}
          onChange={(event) => setFrom(Number(event.currentTarget.value) || undefined)}
        />
        <NativeSelect
          size="xs"
          label="To"
          data={data}
          value={to}
          onChange={(event) => setTo(Number(event.currentTarget.value))}
        />
      </div>
      <RevisionDiff group={group} from={from} to={to} />
    </Dialog>
  )
}
