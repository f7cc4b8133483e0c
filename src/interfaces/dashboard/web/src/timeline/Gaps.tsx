import { useInfiniteQuery } from '@tanstack/react-query'
import { coverageQuery, type TimelineFilter } from '~/api/timeline'
import { capitalize } from '~/domain/format'
import { Note } from '~/ui/Note'
import { Time } from '~/ui/Time'

/** Says which reports of an agent the loaded pages of its timeline may lack. */
export function Gaps({ filter }: { filter: TimelineFilter }) {
  const { gaps = [], completeSince } = useInfiniteQuery(coverageQuery(filter)).data ?? {}
  return (
    <>
      {gaps.length > 0 && (
        <Note tone="warn" title="History has gaps">
          {gaps.map((text) => (
            <p key={text}>{capitalize(text)}.</p>
          ))}
        </Note>
      )}
      {completeSince && (
        <Note tone="off" title="Older reports are not kept">
          <p>
            History begins <Time at={completeSince} />.
          </p>
        </Note>
      )}
    </>
  )
}
