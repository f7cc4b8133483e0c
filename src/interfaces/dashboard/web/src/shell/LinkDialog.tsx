import { Button } from '@mantine/core'
import { useMutation } from '@tanstack/react-query'
import { useEffect } from 'react'
import { createLink } from '~/api/session'
import { CodeBlock } from '~/ui/Copy'
import { Dialog } from '~/ui/Dialog'
import dialog from '~/ui/Dialog.module.css'
import { Loaded } from '~/ui/Loaded'

/** Shows a single-use login link for another browser. */
export function LinkDialog({ onClose }: { onClose: () => void }) {
  const { mutate, ...link } = useMutation({ mutationFn: createLink })
  useEffect(() => mutate(), [mutate])
  return (
    <Dialog onClose={onClose} title="Sign in another browser" size={520}>
      <div className={dialog.dialog}>
        <Loaded query={{ ...link, refetch: mutate }} rows={2}>
          {({ url }) => (
            <>
              <p>Open this link there within a minute. It works once, and signs in with your name and role.</p>
              <CodeBlock text={url} what="link" />
            </>
          )}
        </Loaded>
        <div className={dialog.buttons}>
          <Button onClick={onClose}>Close</Button>
        </div>
      </div>
    </Dialog>
  )
}
