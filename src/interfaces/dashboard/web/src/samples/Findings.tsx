import { Button } from '@mantine/core'
import type { Replay, ReplayFinding } from '~/api/types'
import { plural, sentence } from '~/domain/format'
import { findingTone } from '~/domain/samples'
import { Coded } from '~/ui/Coded'
import { Note } from '~/ui/Note'
import { ToneIcon } from '~/ui/ToneIcon'
import { Masked } from './Names'
import type { Place } from './place'
import classes from './Replay.module.css'

/** Returns the place of the records that a finding is about, if the replay has them. */
function placeOf({ kind, component }: ReplayFinding, { pipelines, exporters }: Replay): Place | undefined {
  const pipeline = pipelines.find(({ steps }) => steps.some(({ id }) => id === component))?.id
  if (!pipeline && !exporters.some(({ id }) => id === component)) return undefined
  return { step: component, pipeline, show: kind === 'sensitive' ? kind : undefined }
}

/** The gravest finding as a banner, and the others folded. The banner of a comparison begins with its verdict. */
export function Findings({ replay, onShow }: { replay: Replay; onShow: (place: Place) => void }) {
  const first = replay.findings.find(({ known }) => !known)
  const others = replay.findings.filter((finding) => finding !== first)
  const place = first && placeOf(first, replay)
  const words = ({ text, component }: ReplayFinding) => sentence(text, [component])
  return (
    <div className={classes.findings}>
      {(first || replay.against) && (
        <Note
          tone={first ? findingTone(first, replay) : 'busy'}
          title={first && !replay.against ? words(first) : sentence(replay.summary)}
          actions={place && <Button onClick={() => onShow(place)}>Show the records</Button>}
        >
          {first && (
            <p>
              {replay.against && `${words(first)} `}
              <Detail finding={first} />
            </p>
          )}
        </Note>
      )}
      {others.length > 0 && (
        <details>
          <summary>{plural(others.length, first ? 'more finding' : 'known finding')}</summary>
          <ul>
            {others.map((finding, index) => {
              const its = placeOf(finding, replay)
              return (
                <li key={index}>
                  <ToneIcon tone={findingTone(finding, replay)} size={14} />
                  <p>
                    <b>{words(finding)}</b> {finding.known && `That is also so with ${replay.against}. `}
                    <Detail finding={finding} />
                  </p>
                  {its && (
                    <button type="button" className="link" onClick={() => onShow(its)}>
                      Show
                    </button>
                  )}
                </li>
              )
            })}
          </ul>
        </details>
      )}
    </div>
  )
}

/** The error of a statement may quote a record, in which backticks mean nothing. */
const Detail = ({ finding: { kind, detail } }: { finding: ReplayFinding }) =>
  kind === 'failure' ? (
    <code>
      <Masked text={detail} />
    </code>
  ) : (
    <Coded text={detail} />
  )
