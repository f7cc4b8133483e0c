import { Button } from '@mantine/core'
import { useQuery } from '@tanstack/react-query'
import { useNavigate } from '@tanstack/react-router'
import { useState } from 'react'
import { configurationsQuery } from '~/api/configurations'
import { savingsQuery } from '~/api/samples'
import type { Group, Sample, Saving } from '~/api/types'
import { dataSize, share } from '~/domain/figures'
import { capitalize, count, sentence } from '~/domain/format'
import { countBefore } from '~/domain/samples'
import { Masked } from '~/samples/Names'
import { ActionButton } from '~/ui/ActionButton'
import { CodeBlock } from '~/ui/Copy'
import { Dialog } from '~/ui/Dialog'
import dialog from '~/ui/Dialog.module.css'
import { Empty } from '~/ui/Empty'
import { Loaded } from '~/ui/Loaded'
import { isName, NameInput } from '~/ui/NameInput'
import { Section } from '~/ui/Section'
import { Table } from '~/ui/Table'
import table from '~/ui/Table.module.css'
import { Toned } from '~/ui/Toned'
import page from '../GroupPage.module.css'
import classes from './SamplesTab.module.css'

const FIGURES = ['Saves', 'Bytes', 'Records dropped', 'Errors dropped']

/** The parts that would save the most bytes. Each is a replay, so they are loaded on request. */
export function Savings({ group: { settled, team }, sample }: { group: Group; sample: Sample }) {
  const query = useQuery({ ...savingsQuery(sample.id, settled?.hash), enabled: false })
  const [opened, setOpened] = useState<Saving>()
  return (
    <div className={classes.savings}>
      <Section title="Savings" aside="Ampora applies none of them by itself">
        {!query.isFetched && !query.isFetching ? (
          <Empty
            title="What could this group leave out?"
            action={<Button onClick={() => void query.refetch()}>Find savings</Button>}
          >
            Ampora looks for the largest levels, routes, messages and attributes, and replays a part that drops each.
          </Empty>
        ) : (
          <Loaded query={query} rows={4}>
            {({ items, measure }) =>
              items.length ? (
                <>
                  <Table columns={['Part', ...FIGURES]} numbers={FIGURES} hasActions>
                    {items.map((saving) => (
                      <Row key={saving.name} saving={saving} onOpen={() => setOpened(saving)} />
                    ))}
                  </Table>
                  <p className={page.remark}>
                    Each part was replayed on this sample. Savings may overlap. Bytes are {measure}.
                    {items.some((saving) => saving.possible_errors_dropped) &&
                      ' Some logs have no severity. The parts keep the lines that mention an error, but cannot recognize other errors.'}
                  </p>
                </>
              ) : (
                <Empty title="No level, route, message or attribute is worth a part" />
              )
            }
          </Loaded>
        )}
      </Section>
      {opened && <PartDialog saving={opened} team={team ?? undefined} onClose={() => setOpened(undefined)} />}
    </div>
  )
}

const Row = ({ saving, onOpen }: { saving: Saving; onOpen: () => void }) => (
  <tr>
    <td>
      <Masked text={capitalize(saving.title)} />
    </td>
    <td className={table.number}>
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
    <td>
      <Button variant="subtle" aria-label={`Show the part ${saving.name}…`} onClick={onOpen}>
        Show the part…
      </Button>
    </td>
  </tr>
)

function ErrorsDropped({ saving: { errors_dropped: known, possible_errors_dropped: possible } }: { saving: Saving }) {
  if (possible) return <Toned tone="warn">{known ? `At least ${count(known)}` : 'Unknown'}</Toned>
  return known ? <Toned tone="warn">{count(known)}</Toned> : 0
}

/** Shows the part of a saving, and opens it as a new configuration. */
function PartDialog({ saving, team, onClose }: { saving: Saving; team?: string; onClose: () => void }) {
  // The name will stand in a URL, and the node's name for a message has words of it.
  const [name, setName] = useState(saving.kind === 'message' ? 'drop-message' : saving.name)
  const isTaken = useQuery(configurationsQuery(name)).data?.some((it) => it.name === name)
  const navigate = useNavigate()
  const lacks = isTaken ? 'A configuration has this name.' : isName(name) ? undefined : 'Enter a name.'
  // The part may quote a record, so it stays out of the URL.
  const edit = () =>
    navigate({ to: '/configurations/$name/edit', params: { name }, search: { team }, state: { draft: saving.part } })
  return (
    <Dialog title="A part that saves data" size={680} onClose={onClose}>
      <div className={dialog.dialog}>
        <p>{sentence(saving.summary, [saving.name])}</p>
        <CodeBlock text={saving.part} what="the part" wraps />
        <NameInput example="drop-debug" value={name} onChange={setName} />
        <p>No agent changes until you save the part and add it to a group.</p>
        <div className={dialog.buttons}>
          <Button onClick={onClose}>Cancel</Button>
          <ActionButton variant="filled" why={lacks} onClick={() => void edit()}>
            Open in the editor
          </ActionButton>
        </div>
      </div>
    </Dialog>
  )
}
