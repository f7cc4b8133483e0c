import { Button, SegmentedControl } from '@mantine/core'
import { useQuery } from '@tanstack/react-query'
import { useState } from 'react'
import { VOLUME_BY, volumeQuery } from '~/api/flow'
import { groupsQuery } from '~/api/groups'
import type { Signal, VolumeRow } from '~/api/types'
import { ObserveButton } from '~/changes/ObserveButton'
import { dataSize, rate, share } from '~/domain/figures'
import { ITEMS } from '~/domain/flow'
import { capitalize, count, listed, plural, sentence } from '~/domain/format'
import { Masked } from '~/samples/Names'
import { Coded } from '~/ui/Coded'
import { Empty } from '~/ui/Empty'
import { Loaded } from '~/ui/Loaded'
import { Section } from '~/ui/Section'
import { Table } from '~/ui/Table'
import table from '~/ui/Table.module.css'
import { useView } from './view'
import classes from './FlowPage.module.css'

/** The number of rows that are shown at first. */
const SHOWN = 10

const NAME_COLUMNS = {
  service: ['Service'],
  namespace: ['Namespace'],
  workload: ['Namespace', 'Workload'],
  destination: [],
}

/** The records and bytes of a signal by producer or destination, in all groups or in the one that has the focus. */
export function Volume({ signal }: { signal: Signal }) {
  const { by, focus, change } = useView()
  const all = useQuery(groupsQuery()).data
  const focused = all?.find(({ name }) => name === focus)
  const groups = focused ? [focused] : (all ?? [])
  const counting = groups.filter(({ volume }) => volume === 'on').length
  const button = counting < groups.length && <ObserveButton subject="volume" group={focused} />
  if (!groups.length) return null
  return (
    <Section
      title={focused ? `Volume of ${focused.name}` : 'Volume'}
      aside={
        counting > 0 && (
          <div className={classes.controls}>
            {button && `On in ${count(counting)} of ${plural(groups.length, 'group')}`}
            {button}
            <SegmentedControl
              aria-label="Volume by"
              value={by}
              data={VOLUME_BY.map((value) => ({ value, label: capitalize(value) }))}
              onChange={(next) => change({ by: next === 'service' ? undefined : next })}
            />
          </div>
        )
      }
    >
      {counting > 0 ? (
        <Figures signal={signal} group={focused?.name} names={groups.map(({ name }) => name)} />
      ) : (
        <Empty title="Volume is off" action={button}>
          With volume, Ampora shows which services send how much to each destination.
        </Empty>
      )}
    </Section>
  )
}

function Figures({ signal, group, names }: { signal: Signal; group?: string; names: string[] }) {
  const { by, range } = useView()
  const [isExpanded, setExpanded] = useState(false)
  return (
    <Loaded query={useQuery(volumeQuery({ by, signal, group, since: range.since }))} rows={4}>
      {({ items, omitted, notes, measure }) => (
        <>
          {items.length ? (
            <Table
              columns={[...NAME_COLUMNS[by], 'Destination', 'Groups', 'Records', 'Bytes', 'Share']}
              numbers={['Records', 'Bytes']}
              className={classes.volume}
            >
              {items.slice(0, isExpanded ? undefined : SHOWN).map((row, index) => (
                <Row key={index} row={row} />
              ))}
            </Table>
          ) : (
            <Empty title={`No ${ITEMS[signal]} were counted`} />
          )}
          {items.length > SHOWN && !isExpanded && (
            <Button mt={12} onClick={() => setExpanded(true)}>
              Show all {count(items.length)}
            </Button>
          )}
          <ul className={classes.notes}>
            {notes.map((note) => (
              <li key={note}>
                <Coded text={sentence(note, names)} />
              </li>
            ))}
            {omitted > 0 && <li>The list leaves out {plural(omitted, 'smaller row')}.</li>}
            {items.some(({ rough }) => rough) && (
              <li>“About” marks records that no tap has seen, for which the mean size of other services stands in.</li>
            )}
            <li>
              Rates are means of the {range.since ? range.period : 'last one to five minutes'}. Bytes are {measure}.
              {by !== 'destination' && ` A share is that of a ${by} at its destination.`}
            </li>
          </ul>
        </>
      )}
    </Loaded>
  )
}

const Row = ({ row }: { row: VolumeRow }) => (
  <tr>
    {[row.service, row.namespace, row.workload]
      .filter((name) => name !== null)
      .map((name, column) => (
        <td key={column}>
          <Masked text={name} />
        </td>
      ))}
    <td>{row.destination}</td>
    <td className="quiet">{listed(row.groups)}</td>
    <td className={table.number}>
      {row.incomplete && 'at least '}
      {rate(row.records_per_second)}
    </td>
    <td className={table.number}>
      {row.bytes_per_second === null ? (
        <span className="quiet">not measured</span>
      ) : (
        `${row.rough ? 'about ' : row.incomplete ? 'at least ' : ''}${dataSize(row.bytes_per_second)}/s`
      )}
    </td>
    <td>
      <span className={classes.queue} data-tone="off">
        <i>
          <i style={{ width: `${row.share * 100}%` }} />
        </i>
        <b>{share(row.share)}</b>
      </span>
    </td>
  </tr>
)
