import { useDisclosure } from '@mantine/hooks'
import { useNavigate } from '@tanstack/react-router'
import { deleteConfiguration } from '~/api/configurations'
import { ConfirmDialog } from '~/dialogs/ConfirmDialog'
import { RoleButton } from '~/session/RoleButton'

/** Deletes a configuration that no group uses, and that no source lists. */
export function DeleteButton({ name, isUsed, owner }: { name: string; isUsed: boolean; owner?: string }) {
  const [isOpen, dialog] = useDisclosure(false)
  const navigate = useNavigate()
  const why = isUsed ? 'Groups use it.' : owner && `The source ${owner} owns it. Remove it from that directory.`
  return (
    <>
      <RoleButton needs="operator" why={why} onClick={dialog.open}>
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
