import { Button, SegmentedControl, TextInput } from '@mantine/core'
import { IconSearch } from '@tabler/icons-react'
import { useState } from 'react'
import type { Replay, ReplayDetail } from '~/api/types'
import { count, sentence } from '~/domain/format'
import { deedsText, FILTERS, offeredFilters, type Filter } from '~/domain/samples'
import { Coded } from '~/ui/Coded'
import { Empty } from '~/ui/Empty'
import { FieldEffects, Services } from './Effects'
import { Records } from './Records'
import { MASKING } from './Tapped'
import classes from './Replay.module.css'

interface Props {
  replay: Replay
  detail: ReplayDetail
  isBusy: boolean
  filter: Filter
  text: string
  onFilter: (filter: Filter) => void
  onText: (text: string) => void
}

/** The differences at one step or exporter: in a sentence, by service, by field, and record by record. */
export function Detail({ replay, detail, isBusy, filter, text, onFilter, onText }: Props) {
  const { component, pipeline } = detail
  const destination = replay.exporters.find(({ id }) => id === component)?.destination
  const sides: [string, string] = pipeline
    ? ['Before', 'After']
    : replay.against
      ? [replay.against, replay.config]
      : ['Tapped', 'Delivered']
  const isLoss = Boolean(replay.against && !pipeline)
  const { value, offered } = offeredFilters(detail, filter)
  return (
    <section aria-label="Differences" aria-busy={isBusy}>
      <header>
        <h2>
          {pipeline ? (
            <>
              <code>{component}</code> {deedsText(detail)}
            </>
          ) : (
            `What reaches ${destination ?? component}`
          )}
        </h2>
      </header>
      {detail.dropped + detail.added > 0 && <Services services={detail.services} sides={sides} isLoss={isLoss} />}
      {detail.fields.length > 0 && <FieldEffects fields={detail.fields} />}
      <div className={classes.toolbar}>
        <SegmentedControl
          aria-label="Outcome"
          value={value}
          data={offered.map((one) => ({ value: one.filter, label: `${FILTERS[one.filter].label} ${count(one.size)}` }))}
          onChange={(next) => onFilter(next as Filter)}
        />
        <TextFilter text={text} onText={onText} />
      </div>
      {detail.total > 0 ? (
        <Records
          key={`${component} ${pipeline} ${detail.total}`}
          items={detail.records}
          total={detail.total}
          sides={sides}
          isLoss={isLoss}
        />
      ) : (
        <Empty
          title={text || value !== 'different' ? 'No record matches' : 'No record differs here'}
          action={
            value === 'different' &&
            !text &&
            detail.kept > 0 && <Button onClick={() => onFilter('kept')}>Show the records</Button>
          }
        />
      )}
      <Limits replay={replay} />
    </section>
  )
}

/** Each search is a replay, so it waits for the Enter key. An emptied field takes effect at once. */
function TextFilter({ text, onText }: Pick<Props, 'text' | 'onText'>) {
  const [typed, setTyped] = useState(text)
  return (
    <TextInput
      size="xs"
      w={210}
      aria-label="Filter records"
      placeholder="Filter, then press Enter"
      enterKeyHint="search"
      autoComplete="off"
      leftSection={<IconSearch size={15} />}
      value={typed}
      onChange={({ currentTarget: { value } }) => {
        setTyped(value)
        if (!value) onText('')
      }}
      onKeyDown={({ key }) => key === 'Enter' && onText(typed.trim())}
    />
  )
}

/** Everything that a replay cannot vouch for. */
export const Limits = ({ replay: { untried, skipped, approximate, notes } }: { replay: Replay }) => (
  <ul className={classes.key}>
    {[
      ...untried.map(({ id, reason }) => `The change of \`${id}\` was not tried: ${reason}.`),
      ...skipped.map(({ id, reason }) => `\`${id}\` was not replayed: ${reason}.`),
      ...approximate.map(({ id, reason }) => `\`${id}\` is approximate: ${reason}.`),
      ...notes.map((note) => sentence(note)),
      MASKING,
    ].map((line) => (
      <li key={line}>
        <Coded text={line} />
      </li>
    ))}
  </ul>
)
