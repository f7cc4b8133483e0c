import { useDisclosure } from '@mantine/hooks'
import { rollBack } from '~/api/rollouts'
import type { Rollout } from '~/api/types'
import { rolloutName } from '~/domain/rollout'
import { RoleButton } from '~/session/RoleButton'
import { ChangeDialog } from './ChangeDialog'

/** Rolls an open rollout back. */
export default function RollBackButton({ rollout, isPrimary }: { rollout: Rollout; isPrimary?: boolean }) {
  const [isOpen, { open, close }] = useDisclosure(false)
  return (
    <>
      <RoleButton
        needs="operator"
        steersRollout
        {...(isPrimary && { variant: 'filled', color: 'danger' })}
        onClick={open}
      >
        Roll back…
      </RoleButton>
      {isOpen && (
        <ChangeDialog
          title={`Roll back ${rolloutName(rollout)}`}
          verb="Roll back"
          change={rollBack(rollout.id)}
          goesBack
          isDangerous
          onClose={close}
        >
          <p>
            Each agent that was sent this revision returns to what it ran before, whatever the plan and its window say.
          </p>
        </ChangeDialog>
      )}
    </>
  )
}
