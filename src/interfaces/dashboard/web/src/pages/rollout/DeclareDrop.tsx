import { useDisclosure } from '@mantine/hooks'
import { useQuery } from '@tanstack/react-query'
import { useNavigate } from '@tanstack/react-router'
import { groupQuery, putGroup, retryGroup } from '~/api/groups'
import type { Rollout } from '~/api/types'
import { ChangeDialog } from '~/changes/ChangeDialog'
import { dropToDeclare, isPausedByData } from '~/domain/data-gate'
import { revisionName } from '~/domain/format'
import { blockOf } from '~/domain/group'
import { RoleButton } from '~/session/RoleButton'

/** Offers to declare the loss for which the data gate has stopped a rollout, if a declaration can excuse it. */
export function DeclareDrop({ rollout }: { rollout: Rollout }) {
  const [isOpened, { open, close }] = useDisclosure(false)
  const navigate = useNavigate()
  const drop = dropToDeclare(rollout)
  const group = useQuery({ ...groupQuery(rollout.group), enabled: Boolean(drop) }).data
  const isBlocked = group?.latest_rollout === rollout.id && Boolean(blockOf(group))
  if (!drop || !(isBlocked || isPausedByData(rollout))) return null
  return (
    <>
      <RoleButton needs="operator" onClick={open}>
        Declare as expected…
      </RoleButton>
      {isOpened && (
        <ChangeDialog
          title={`Declare that ${revisionName(rollout.to)} drops data`}
          verb="Declare and roll out"
          change={isBlocked ? retryGroup(rollout.group) : putGroup(group ?? { name: rollout.group }, {})}
          openRollout={rollout.id}
          hasDataGate
          expectedDrop={drop}
          onDone={(answer) => answer?.rollout && navigate({ to: '/rollouts/$id', params: { id: answer.rollout } })}
          onClose={close}
        >
          <p>
            A new rollout of the same revision starts. The data gate stops it only if it loses more than you declare.
          </p>
        </ChangeDialog>
      )}
    </>
  )
}
