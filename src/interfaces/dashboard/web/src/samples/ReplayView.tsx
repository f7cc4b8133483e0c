import { useQuery } from '@tanstack/react-query'
import { useState } from 'react'
import { replayQuery } from '~/api/samples'
import type { Group, Replay, ReplayConfig, Sample } from '~/api/types'
import { filterOf, FILTERS } from '~/domain/samples'
import { Empty } from '~/ui/Empty'
import { Loaded } from '~/ui/Loaded'
import { Detail, Limits } from './Detail'
import { Findings } from './Findings'
import { Pipeline } from './Pipeline'
import { ENTRANCE, type Place } from './place'
import { TappedRecords } from './Tapped'
import classes from './Replay.module.css'

interface Props {
  sample: Sample
  group: Group
  /** The files to compare with those that the group runs. Without them, those are shown step by step. */
  config?: ReplayConfig
  place: Place
  onPlace: (place: Place) => void
}

/** Replays a sample. Give it a new `key` for another sample or other files, because it keeps the last result in view. */
export function ReplayView({ sample, group, config, place, onPlace }: Props) {
  const [text, setText] = useState('')
  const filter = filterOf(place.show)
  const isEntrance = place.step === ENTRANCE
  // The entrance needs only the pipelines, which the first view has loaded.
  const focus = isEntrance
    ? FILTERS.different.focus
    : { ...FILTERS[filter].focus, component: place.step, pipeline: place.pipeline, text: text || undefined }
  const query = useQuery(replayQuery(sample.id, group.settled?.hash, { config, focus }))
  // The files may have lost the step that the URL names.
  const refetch = () => (place.step && !isEntrance ? onPlace({}) : query.refetch())
  const chosenIn = ({ detail }: Replay): Place =>
    place.step ? place : { step: detail?.component, pipeline: detail?.pipeline ?? undefined }
  return (
    <Loaded query={{ data: query.data, error: query.error, refetch }} rows={10}>
      {(replay) => (
        <>
          <Findings replay={replay} onShow={onPlace} />
          <div className={classes.work}>
            <Pipeline replay={replay} chosen={chosenIn(replay)} onChoose={onPlace} />
            {isEntrance ? (
              <TappedRecords sample={sample} place={place} onPlace={onPlace} />
            ) : replay.detail ? (
              <Detail
                {...{ replay, filter, text }}
                detail={replay.detail}
                isBusy={query.isPlaceholderData}
                onFilter={(show) => onPlace({ ...place, show })}
                onText={setText}
              />
            ) : (
              <div>
                <Empty title="No exporter gets a record of this sample" />
                <Limits replay={replay} />
              </div>
            )}
          </div>
        </>
      )}
    </Loaded>
  )
}
