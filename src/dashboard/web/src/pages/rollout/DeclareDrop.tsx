import { useDisclosure } from '@mantine/hooks'
import { useNavigate } from '@tanstack/react-router'
import { putGroup } from '~/api/groups'
import type { Rollout } from '~/api/types'
import { ChangeDialog } from '~/changes/ChangeDialog'
import { dropToDeclare, isPausedByData } from '~/domain/data-gate'
import { versionName } from '~/domain/format'
import { RoleButton } from '~/session/RoleButton'

/** Offers to declare the loss for which the data gate has stopped a rollout, if a declaration can excuse it. */
export function DeclareDrop({ rollout }: { rollout: Rollout }) {
  const [isOpened, { open, close }] = useDisclosure(false)
  const navigate = useNavigate()
  const drop = dropToDeclare(rollout)
  if (!drop || !isPausedByData(rollout)) return null
  return (
    <>
      <RoleButton needs="operator" onClick={open}>
        Declare as expected…
      </RoleButton>
      {isOpened && (
        <ChangeDialog
          title={`Declare that ${versionName(rollout.to)} drops data`}
          verb="Declare and roll out"
          change={putGroup(rollout.group, {})}
          openRollout={rollout.id}
          hasDataGate
          expectedDrop={drop}
          onDone={(group) => group?.rollout && navigate({ to: '/rollouts/$id', params: { id: group.rollout } })}
          onClose={close}
        >
          <p>
            A new rollout of the same version starts. The data gate stops it only if it loses more than you declare.
          </p>
        </ChangeDialog>
      )}
    </>
  )
}
