import { useMutation } from '@tanstack/react-query'
import { signOut } from '~/api/session'
import { Dialog } from '~/ui/Dialog'
import { Note } from '~/ui/Note'

/** Signs out. `failure` is a dialog that appears if the session may still be valid. */
export function useSignOut() {
  // Reloading discards the cached data of this user.
  const { mutate, reset, error, isPending } = useMutation({
    mutationFn: signOut,
    onSuccess: () => location.assign('/'),
  })
  const failure = error && (
    <Dialog onClose={reset} title="Sign out" size={460}>
      <Note tone="bad" title="You may still be signed in">
        {error.message} Try again, or delete the cookies of this site.
      </Note>
    </Dialog>
  )
  return { start: () => mutate(), isPending, failure }
}
