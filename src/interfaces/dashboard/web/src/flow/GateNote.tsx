import { useInfiniteQuery } from '@tanstack/react-query'
import { rolloutsQuery } from '~/api/rollouts'
import { isHeld, isPausedByData, sentencesOf, verdictView, type HeldRollout } from '~/domain/data-gate'
import { versionName } from '~/domain/format'
import { ClusterLink } from '~/regions/ClusterLink'
import { Coded } from '~/ui/Coded'
import { Note } from '~/ui/Note'

/** Loads the rollouts that the data gate holds. They are undefined until the first request has ended. */
export function useHeldRollouts() {
  const { data, isPending, failureCount } = useInfiniteQuery(rolloutsQuery({ state: 'open' }))
  return isPending && !failureCount ? undefined : (data ?? []).filter(isHeld)
}

/** The finding for which the data gate holds a rollout. */
export function GateNote({ rollout }: { rollout: HeldRollout }) {
  const { id, region, to, group, data } = rollout
  return (
    <Note tone={verdictView(data).tone} title={<Coded text={sentencesOf(data).finding} />}>
      <p>
        The data gate {isPausedByData(rollout) ? 'has paused' : 'holds'} the rollout of {versionName(to)} to {group}.
      </p>
      <p>
        <ClusterLink region={region} className="link" to="/rollouts/$id" params={{ id }}>
          Show rollout
        </ClusterLink>
      </p>
    </Note>
  )
}
