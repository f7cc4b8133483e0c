import { Button } from '@mantine/core'
import { useDisclosure } from '@mantine/hooks'
import { useMutation, useQuery } from '@tanstack/react-query'
import { useRefresh } from '~/api/refresh'
import { exportSecretsKey, secretsKeyQuery } from '~/api/secrets'
import { RoleButton } from '~/session/RoleButton'
import { CodeBlock } from '~/ui/Copy'
import { Dialog } from '~/ui/Dialog'
import dialog from '~/ui/Dialog.module.css'
import { Failure } from '~/ui/Failure'
import { Note } from '~/ui/Note'
import classes from './SecretsTab.module.css'

/** Warns while the node lacks the secrets key, or nobody has exported it. */
export function KeyNote() {
  const key = useQuery(secretsKeyQuery).data
  const [isExporting, { open, close }] = useDisclosure(false)
  return (
    <>
      <div className={classes.key}>
        {key?.missing && (
          <Note tone="bad" title="This node lacks the secrets key">
            It offers no configuration that uses a secret. Write the key to{' '}
            {key.managed ? (
              <>
                <code>secrets.key</code> in its data directory
              </>
            ) : (
              <>
                the file that <code>secrets.key_file</code> names
              </>
            )}
            .
          </Note>
        )}
        {key?.managed && !key.missing && !key.exported && (
          <Note
            tone="warn"
            title="The secrets key has not been exported"
            actions={
              <RoleButton needs="admin" onClick={open}>
                Export key…
              </RoleButton>
            }
          >
            Backups do not contain the key. After a restore without it, every secret has to be set again.
          </Note>
        )}
      </div>
      {isExporting && <ExportDialog onClose={close} />}
    </>
  )
}

function ExportDialog({ onClose }: { onClose: () => void }) {
  const refresh = useRefresh()
  const { data, error, isPending, mutate } = useMutation({
    mutationFn: exportSecretsKey,
    onSuccess: () => void refresh(),
    gcTime: 0,
  })
  return (
    <Dialog onClose={onClose} title="Export the secrets key" size={500}>
      <div className={dialog.dialog}>
        <p>
          {data
            ? 'Copy the key now, and keep it apart from your backups.'
            : 'The key and a backup together reveal every secret. The audit log records the export.'}
        </p>
        {data && <CodeBlock text={data.key} what="key" />}
        {error && <Failure title="The key was not exported" error={error} />}
        <div className={dialog.buttons}>
          <Button onClick={onClose}>{data ? 'Close' : 'Cancel'}</Button>
          {!data && (
            <Button variant="filled" loading={isPending} onClick={() => mutate()}>
              Show key
            </Button>
          )}
        </div>
      </div>
    </Dialog>
  )
}
