/** The records as the taps have caught them, without a replay. */
import { Checkbox } from '@mantine/core'
import { useQuery } from '@tanstack/react-query'
import type { ReactNode } from 'react'
import { recordsQuery } from '~/api/samples'
import type { RecordChange, Sample } from '~/api/types'
import { dataSize } from '~/domain/figures'
import { listed } from '~/domain/format'
import { MEASURE, records, sensitiveText } from '~/domain/samples'
import { Empty } from '~/ui/Empty'
import { Loaded } from '~/ui/Loaded'
import { Toned } from '~/ui/Toned'
import { ENTRANCE, type Place } from './place'
import { Records } from './Records'
import { Step } from './Steps'
import classes from './Replay.module.css'

interface Props {
  sample: Sample
  place: Place
  onPlace: (place: Place) => void
}

export const MASKING = 'Personal data and secrets are masked where Ampora recognizes them. Every reading is audited.'

/** The tapped points with their counts. `children` stand in place of the records, which then cannot be chosen. */
export function TappedPoints({ sample, place, onPlace, children }: Props & { children?: ReactNode }) {
  const exporter = sample.points.find(({ exit, components }) => exit && components[0] === place.step)?.components[0]
  return (
    <div className={classes.work}>
      <section aria-label="Taps">
        <header>
          <h2>Taps</h2>
        </header>
        {sample.points.map(({ exit, components, destinations, sensitive, ...size }, index) => (
          <Step
            key={index}
            name={components.join(', ')}
            tag={exit ? 'exit' : 'entrance'}
            isChosen={exit ? components[0] === exporter : !exporter}
            onChoose={children ? undefined : () => onPlace({ step: exit ? components[0] : ENTRANCE })}
          >
            <span>
              {records(size.records)}, {dataSize(size.bytes)}
            </span>
            {destinations.length > 0 && <span>to {listed(destinations)}</span>}
            {sensitive.map((found) => (
              <Toned key={found.kind} tone="warn">
                {sensitiveText(found)}
              </Toned>
            ))}
          </Step>
        ))}
        <p className={classes.key}>Two taps rarely catch the same records. Sizes are {MEASURE}.</p>
      </section>
      {children ?? <TappedRecords {...{ sample, place, onPlace, exporter }} />}
    </div>
  )
}

/** The records that were tapped before an exporter, or else at the entrances. */
export function TappedRecords({ sample, place, onPlace, exporter }: Props & { exporter?: string }) {
  const sensitive = place.show === 'sensitive' || undefined
  const query = useQuery(recordsQuery(sample.id, { exporter, sensitive }))
  return (
    <section aria-label="Tapped records">
      <header>
        <h2>What {exporter ? `reaches ${exporter}` : 'enters the pipelines'}</h2>
        <Checkbox
          label="Only with personal data"
          checked={Boolean(sensitive)}
          onChange={(event) => onPlace({ ...place, show: event.currentTarget.checked ? 'sensitive' : undefined })}
        />
      </header>
      <Loaded query={query} rows={8}>
        {({ items, total }) =>
          total ? (
            <Records
              key={`${exporter} ${sensitive}`}
              items={items.map((it): RecordChange => ({
                outcome: 'kept',
                before: it,
                after: it,
                changed_fields: [],
                dropped_by: null,
              }))}
              total={total}
              sides={['Value']}
            />
          ) : (
            <Empty title="No record matches" />
          )
        }
      </Loaded>
      <p className={classes.key}>{MASKING}</p>
    </section>
  )
}
