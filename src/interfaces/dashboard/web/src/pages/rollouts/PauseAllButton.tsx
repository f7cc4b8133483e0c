import { useDisclosure } from '@mantine/hooks'
import { useInfiniteQuery } from '@tanstack/react-query'
import { pauseAllRollouts, rolloutsQuery } from '~/api/rollouts'
import { ConfirmDialog } from '~/dialogs/ConfirmDialog'
import { RoleButton } from '~/session/RoleButton'

export function PauseAllButton() {
  const [isOpened, { open, close }] = useDisclosure(false)
  const rollouts = useInfiniteQuery(rolloutsQuery({ state: 'open' })).data
  return (
    <>
      <RoleButton needs="operator" why={rollouts?.length === 0 ? 'No rollout is open.' : undefined} onClick={open}>
        Pause all…
      </RoleButton>
      {isOpened && (
        <ConfirmDialog title="Pause all rollouts" verb="Pause all rollouts" run={pauseAllRollouts} onClose={close}>
          No further agent gets a new revision, in any group. Agents that have one keep it, and rollbacks continue. Each
          rollout is resumed on its own page.
        </ConfirmDialog>
      )}
    </>
  )
}
