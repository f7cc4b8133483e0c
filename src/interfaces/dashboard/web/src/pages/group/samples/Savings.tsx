import { Box, Button } from '@mantine/core'
import { useQuery } from '@tanstack/react-query'
import { useState } from 'react'
import { savingsQuery } from '~/api/samples'
import type { Group, Sample, Saving } from '~/api/types'
import { dataSize, share } from '~/domain/figures'
import { capitalize, count, sentence } from '~/domain/format'
import { countBefore } from '~/domain/samples'
import { Masked } from '~/samples/Names'
import { Empty } from '~/ui/Empty'
import { Loaded } from '~/ui/Loaded'
import { Section } from '~/ui/Section'
import { Table } from '~/ui/Table'
import table from '~/ui/Table.module.css'
import { Toned } from '~/ui/Toned'
import { PartDialog } from './PartDialog'
import page from '../GroupPage.module.css'
import classes from './SamplesTab.module.css'

const FIGURES = ['Saves', 'Bytes', 'Records dropped', 'Errors dropped']

/** The parts that would save the most bytes or mask sensitive values. Each is a replay, so they are loaded on request. */
export function Savings({ group, sample }: { group: Group; sample: Sample }) {
  const query = useQuery({ ...savingsQuery(sample.id, group.settled?.hash), enabled: false })
  const [opened, setOpened] = useState<Saving>()
  return (
    <div className={classes.savings}>
      <Section title="Savings" aside="Ampora applies none of them by itself">
        {!query.isFetched && !query.isFetching ? (
          <Empty
            title="What could this group leave out?"
            action={<Button onClick={() => void query.refetch()}>Find savings</Button>}
          >
            Ampora looks for the largest levels, routes, messages and attributes, and replays a part that drops each. It
            also offers masks for the personal data and secrets that it finds.
          </Empty>
        ) : (
          <Loaded query={query} rows={4}>
            {({ items, masks, notes, measure }) => (
              <>
                {items.length ? (
                  <SavingsTable items={items} measure={measure} onOpen={setOpened} />
                ) : (
                  <Empty title="No level, route, message or attribute is worth a part" />
                )}
                {masks.length > 0 && (
                  <Box mt={24}>
                    <MasksTable items={masks} onOpen={setOpened} />
                  </Box>
                )}
                {notes.map((note) => (
                  <p key={note} className={page.remark}>
                    {sentence(note)}
                  </p>
                ))}
              </>
            )}
          </Loaded>
        )}
      </Section>
      {opened && <PartDialog saving={opened} group={group} onClose={() => setOpened(undefined)} />}
    </div>
  )
}

interface ListProps {
  items: Saving[]
  onOpen: (saving: Saving) => void
}

const isPartial = ({ coverage }: Saving) => coverage !== 'complete'

const SavingsTable = ({ items, measure, onOpen }: ListProps & { measure: string }) => (
  <>
    <Table columns={['Part', ...FIGURES]} numbers={FIGURES} hasActions>
      {items.map((saving) => (
        <Row key={saving.name} saving={saving} onOpen={() => onOpen(saving)} />
      ))}
    </Table>
    <p className={page.remark}>
      Each part was replayed on this sample. Savings may overlap. Bytes are {measure}.
      {items.some(isPartial) && ' Some steps were skipped or approximated. Open a part to see which.'}
      {items.some((saving) => saving.possible_errors_dropped) &&
        ' Some logs have no severity. The parts keep the lines that mention an error, but cannot recognize other errors.'}
    </p>
  </>
)

const MasksTable = ({ items, onOpen }: ListProps) => (
  <Table columns={['Mask', 'Records changed']} numbers={['Records changed']} hasActions>
    {items.map((mask) => (
      <tr key={mask.name}>
        <td>{mask.title}</td>
        <td className={table.number}>
          {count(mask.changed)} of {count(countBefore(mask))}
        </td>
        <ShowCell name={mask.name} onOpen={() => onOpen(mask)} />
      </tr>
    ))}
  </Table>
)

const ShowCell = ({ name, onOpen }: { name: string; onOpen: () => void }) => (
  <td>
    <Button variant="subtle" aria-label={`Show the part ${name}…`} onClick={onOpen}>
      Show the part…
    </Button>
  </td>
)

const Row = ({ saving, onOpen }: { saving: Saving; onOpen: () => void }) => (
  <tr>
    <td>
      <Masked text={capitalize(saving.title)} />
    </td>
    <td className={table.number}>
      {isPartial(saving) && 'About '}
      <b>{share(1 - saving.bytes_after / saving.bytes_before)}</b>
    </td>
    <td className={table.number}>
      {dataSize(saving.bytes_before)} → {dataSize(saving.bytes_after)}
    </td>
    <td className={table.number}>
      {count(saving.dropped)} of {count(countBefore(saving))}
    </td>
    <td className={table.number}>
      <ErrorsDropped saving={saving} />
    </td>
    <ShowCell name={saving.name} onOpen={onOpen} />
  </tr>
)

function ErrorsDropped({ saving: { errors_dropped: known, possible_errors_dropped: possible } }: { saving: Saving }) {
  if (possible) return <Toned tone="warn">{known ? `At least ${count(known)}` : 'Unknown'}</Toned>
  return known ? <Toned tone="warn">{count(known)}</Toned> : 0
}
