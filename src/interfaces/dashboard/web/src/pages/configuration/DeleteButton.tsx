import { useDisclosure } from '@mantine/hooks'
import { useNavigate } from '@tanstack/react-router'
import { deleteConfiguration } from '~/api/configurations'
import { ConfirmDialog } from '~/dialogs/ConfirmDialog'
import { RoleButton } from '~/session/RoleButton'

/** Deletes a configuration that no group uses. */
export function DeleteButton({ name, isUsed }: { name: string; isUsed: boolean }) {
  const [isOpen, dialog] = useDisclosure(false)
  const navigate = useNavigate()
  return (
    <>
      <RoleButton needs="operator" why={isUsed ? 'Groups use it.' : undefined} onClick={dialog.open}>
        Delete…
      </RoleButton>
      {isOpen && (
        <ConfirmDialog
          title={`Delete ${name}`}
          verb="Delete configuration"
          isDangerous
          run={() => deleteConfiguration(name)}
          onDone={() => navigate({ to: '/configurations' })}
          onClose={dialog.close}
        >
          All its versions go with it. No agent changes.
        </ConfirmDialog>
      )}
    </>
  )
}
