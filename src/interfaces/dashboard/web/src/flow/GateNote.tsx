import { useInfiniteQuery } from '@tanstack/react-query'
import { rolloutsQuery } from '~/api/rollouts'
import { isHeld, isPausedByData, verdictView, type HeldRollout } from '~/domain/data-gate'
import { rolloutName } from '~/domain/rollout'
import { ClusterLink } from '~/regions/ClusterLink'
import { Coded } from '~/ui/Coded'
import { Note } from '~/ui/Note'

/** Loads the open rollouts. They are undefined until the first request has ended. */
export function useOpenRollouts() {
  const { data, isPending, failureCount } = useInfiniteQuery(rolloutsQuery({ state: 'open' }))
  return isPending && !failureCount ? undefined : (data ?? [])
}

/** Loads the rollouts that the data gate holds. */
export const useHeldRollouts = () => useOpenRollouts()?.filter(isHeld)

/** The finding for which the data gate holds a rollout. */
export function GateNote({ rollout }: { rollout: HeldRollout }) {
  const { id, region, data } = rollout
  return (
    <Note tone={verdictView(data).tone} title={verdictView(data).label}>
      <p>
        <Coded text={data.text} /> The data gate {isPausedByData(rollout) ? 'has paused' : 'holds'}{' '}
        {rolloutName(rollout)}.
      </p>
      <p>
        <ClusterLink region={region} className="link" to="/rollouts/$id" params={{ id }}>
          Show rollout
        </ClusterLink>
      </p>
    </Note>
  )
}
