import { NativeSelect } from '@mantine/core'
import { IconFilter, IconPencil, IconPlus } from '@tabler/icons-react'
import { Fragment, useState } from 'react'
import type { Replay, ReplayedPipeline, ReplayedStep } from '~/api/types'
import { dataSize } from '~/domain/figures'
import { count, plural } from '~/domain/format'
import { countAfter, countDifferent, records, sensitiveText } from '~/domain/samples'
import { Toned } from '~/ui/Toned'
import { ENTRANCE, type Place } from './place'
import { Band, Step } from './Steps'
import classes from './Replay.module.css'

interface Props {
  replay: Replay
  chosen: Place
  onChoose: (place: Place) => void
}

/** One pipeline of a replay, in which the user chooses a step. */
export function Pipeline({ replay, chosen, onChoose }: Props) {
  const [wanted, setWanted] = useState<string>()
  const { pipelines } = replay
  // Pipelines may share their entrance and their exporters.
  const fitting = pipelines.filter(({ id, exporters }) =>
    chosen.pipeline ? id === chosen.pipeline : chosen.step === ENTRANCE || exporters.includes(chosen.step ?? ''),
  )
  const pipeline = fitting.find(({ id }) => id === wanted) ?? fitting[0] ?? pipelines[0]
  const chooseIn = (id: string) => (place: Place) => {
    setWanted(id)
    onChoose(place)
  }
  return (
    <section aria-label="Pipeline">
      <header>
        <h2>Pipeline {pipelines.length === 1 && <code>{pipeline?.id}</code>}</h2>
        {pipelines.length > 1 && (
          <NativeSelect
            size="xs"
            aria-label="Pipeline"
            data={pipelines.map(({ id }) => id)}
            value={pipeline?.id}
            onChange={(event) => chooseIn(event.currentTarget.value)({ step: ENTRANCE })}
          />
        )}
      </header>
      {pipeline ? (
        <Way {...{ replay, pipeline, chosen }} onChoose={chooseIn(pipeline.id)} />
      ) : (
        <p>No pipeline takes these records.</p>
      )}
      <p className={classes.key}>
        This is a replay of {replay.config}
        {replay.against && ` and ${replay.against}`} in collector {replay.collector}, without receivers and exporters.
        Widths and sizes are {replay.measure}.
      </p>
    </section>
  )
}

function Way({ replay, pipeline, chosen, onChoose }: Props & { pipeline: ReplayedPipeline }) {
  const { id, receivers, bytes, steps } = pipeline
  const widest = Math.max(bytes, ...steps.flatMap((step) => [step.bytes_after, step.against?.bytes ?? 0]))
  const choice = (place: Place) => ({
    isChosen: chosen.step === place.step && chosen.pipeline === place.pipeline,
    onChoose: () => onChoose(place),
  })
  // The records of a connector were not tapped.
  const isTapped = !replay.pipelines.some(({ exporters }) =>
    receivers.every((name) => exporters.includes(name) && !replay.exporters.some((it) => it.id === name)),
  )
  return (
    <>
      <Step
        name={receivers.join(', ')}
        tag={isTapped ? 'tapped' : 'connector'}
        {...(isTapped && choice({ step: ENTRANCE }))}
      >
        <span>{plural(pipeline.services, 'service')}</span>
      </Step>
      <Band bytes={bytes} earlier={bytes} widest={widest} records={pipeline.records} />
      {steps.map((step) => {
        const isReplayed = step.fidelity !== 'not_replayed'
        const earlier = step.against?.records
        return (
          <Fragment key={step.id}>
            <Step name={step.id} tag={tagOf(step)} {...(isReplayed && choice({ step: step.id, pipeline: id }))}>
              {isReplayed && <Deeds step={step} />}
            </Step>
            <Band
              bytes={step.bytes_after}
              earlier={step.against?.bytes ?? step.bytes_before}
              widest={widest}
              records={isReplayed ? countAfter(step) : undefined}
              remark={earlier === undefined || earlier === countAfter(step) ? undefined : `was ${count(earlier)}`}
            />
          </Fragment>
        )
      })}
      {pipeline.exporters.map((name) => {
        const exporter = replay.exporters.find((it) => it.id === name && it.signal === pipeline.signal)
        if (!exporter) return <Step key={name} name={name} tag="connector" />
        const [before, after] = [exporter.bytes_before, exporter.bytes_after].map(dataSize)
        // Of an exporter with several signals, the node shows the one with the most differences.
        const hasRecords = replay.exporters.every(
          (it) => it.id !== name || countDifferent(it) <= countDifferent(exporter),
        )
        return (
          <Step key={name} name={name} tag="exporter" {...(hasRecords && choice({ step: name }))}>
            {exporter.destination && <span>to {exporter.destination}</span>}
            {replay.against && before !== after && <span>{`${after} instead of ${before}`}</span>}
            {exporter.sensitive.map((found) => (
              <Toned key={found.kind} tone="warn">
                {sensitiveText(found)}
              </Toned>
            ))}
          </Step>
        )
      })}
    </>
  )
}

function tagOf({ fidelity, against }: ReplayedStep) {
  const edit = against && (against.new ? 'new' : against.edited ? 'edited' : undefined)
  if (fidelity === 'replayed') return edit ?? (against ? 'same' : fidelity)
  return [edit, fidelity.replace('_', ' ')].filter(Boolean).join(', ')
}

function Deeds({ step }: { step: ReplayedStep }) {
  const { dropped, changed, added, failures, against } = step
  const isLoss = against && (against.new || against.edited) && countAfter(step) < against.records
  return (
    <>
      {dropped > 0 &&
        (isLoss ? (
          <Toned tone="bad">{records(dropped)} dropped</Toned>
        ) : (
          <span>
            <IconFilter size={14} aria-hidden /> {records(dropped)} dropped
          </span>
        ))}
      {changed > 0 && (
        <span>
          <IconPencil size={14} aria-hidden /> {count(changed)} changed
        </span>
      )}
      {added > 0 && (
        <span>
          <IconPlus size={14} aria-hidden /> {count(added)} added
        </span>
      )}
      {countDifferent(step) === 0 && <span>No record changed</span>}
      {failures > 0 && <Toned tone="warn">{plural(failures, 'failure')}</Toned>}
    </>
  )
}
