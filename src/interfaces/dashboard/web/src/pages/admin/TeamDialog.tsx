import { Button, TextInput } from '@mantine/core'
import { useMutation } from '@tanstack/react-query'
import { useState, type FormEvent } from 'react'
import { useRefresh } from '~/api/refresh'
import { putTeam } from '~/api/teams'
import type { Team } from '~/api/types'
import { Dialog } from '~/ui/Dialog'
import dialog from '~/ui/Dialog.module.css'
import { Failure } from '~/ui/Failure'
import { isName, NameInput } from '~/ui/NameInput'

interface Props {
  /** The team to edit. */
  team?: Team
  takenNames: string[]
  onClose: () => void
}

/** Creates a team, or changes its description. */
export function TeamDialog({ team, takenNames, onClose }: Props) {
  const [name, setName] = useState(team?.name ?? '')
  const [description, setDescription] = useState(team?.description ?? '')
  const isTaken = !team && takenNames.includes(name)
  const refresh = useRefresh()
  const save = useMutation({
    mutationFn: () => putTeam(name, description.trim()),
    onSuccess: () => {
      onClose()
      void refresh(['teams'])
    },
  })
  const submit = (event: FormEvent) => {
    event.preventDefault()
    save.mutate()
  }
  return (
    <Dialog onClose={onClose} title={team ? `Team ${name}` : 'New team'} size={460}>
      <form className={dialog.dialog} onSubmit={submit}>
        {!team && <NameInput example="payments" value={name} isTaken={isTaken} onChange={setName} />}
        <TextInput
          label="Description"
          value={description}
          onChange={(event) => setDescription(event.currentTarget.value)}
        />
        {!team && (
          <p>People join the team through a role binding or an API token, and agents by an enrollment token.</p>
        )}
        {save.error && <Failure title="Nothing was changed" error={save.error} />}
        <div className={dialog.buttons}>
          <Button onClick={onClose}>Cancel</Button>
          <Button type="submit" variant="filled" disabled={!isName(name) || isTaken} loading={save.isPending}>
            Save team
          </Button>
        </div>
      </form>
    </Dialog>
  )
}
