import { Button } from '@mantine/core'
import { useMutation, useQuery } from '@tanstack/react-query'
import { useNavigate } from '@tanstack/react-router'
import { useState } from 'react'
import { adoptionQuery } from '~/api/agents'
import { ApiError } from '~/api/client'
import { createConfiguration } from '~/api/configurations'
import { useRefresh } from '~/api/refresh'
import type { Adoption, Agent } from '~/api/types'
import { sentence } from '~/domain/format'
import { TEAM_LABEL } from '~/domain/team'
import { TeamField } from '~/session/TeamField'
import { Coded } from '~/ui/Coded'
import { CodeBlock } from '~/ui/Copy'
import { Dialog } from '~/ui/Dialog'
import dialog from '~/ui/Dialog.module.css'
import { Failure } from '~/ui/Failure'
import { Loaded } from '~/ui/Loaded'
import { isName, NameInput } from '~/ui/NameInput'
import { Note } from '~/ui/Note'
import classes from './AdoptDialog.module.css'

/** Creates a configuration from what an agent runs. */
export function AdoptDialog({ agent, onClose }: { agent: Agent; onClose: () => void }) {
  const uid = agent.instance_uid
  const [team, setTeam] = useState(agent.server_labels[TEAM_LABEL] ?? '')
  const [name, setName] = useState('')
  const draft = useQuery(adoptionQuery(uid))
  const navigate = useNavigate()
  const refresh = useRefresh()
  const save = useMutation({
    mutationFn: () => createConfiguration(name, draft.data!.files, `adopted from agent ${uid}`, team || undefined),
    onSuccess: async () => {
      await refresh(['configurations'])
      await navigate({ to: '/configurations/$name', params: { name } })
    },
  })
  const exists = save.error instanceof ApiError && save.error.code === 'precondition_failed'
  return (
    <Dialog onClose={onClose} title="Adopt what this agent runs" size={680}>
      <form
        className={dialog.dialog}
        onSubmit={(event) => {
          event.preventDefault()
          save.mutate()
        }}
      >
        <p>This creates a configuration. No agent changes until you roll it out.</p>
        <NameInput value={name} onChange={setName} />
        <TeamField value={team} none="all teams can read it" onChange={setTeam} />
        <Loaded query={draft}>{(adoption) => <Draft {...adoption} />}</Loaded>
        {save.error && (
          <Failure
            title="Not created"
            error={exists ? new Error('A configuration with this name exists.') : save.error}
          />
        )}
        <div className={dialog.buttons}>
          <Button onClick={onClose}>Cancel</Button>
          <Button
            type="submit"
            variant="filled"
            disabled={!isName(name) || draft.data?.gaps.length !== 0}
            loading={save.isPending}
          >
            Create configuration
          </Button>
        </div>
      </form>
    </Dialog>
  )
}

const sentences = (texts: string[]) =>
  texts.map((text, index) => (
    <p key={index}>
      <Coded text={sentence(text)} />
    </p>
  ))

function Draft({ files, gaps, secrets, warnings }: Adoption) {
  return (
    <>
      {gaps.length > 0 && (
        <Note tone="bad" title="The agent's report is incomplete">
          {sentences(gaps)}
          <p>
            Turn on <code>reports_raw_config</code> in its opamp extension, or copy the text and complete it.
          </p>
        </Note>
      )}
      {Object.keys(secrets).length > 0 && (
        <Note tone="warn" title="Set these variables for the collectors before you roll it out">
          {Object.keys(secrets).map((variable) => (
            <p key={variable}>
              <code>{variable}</code>
            </p>
          ))}
        </Note>
      )}
      {warnings.length > 0 && (
        <Note tone="warn" title="Review before you roll it out">
          {sentences(warnings)}
        </Note>
      )}
      {files.map(({ name, body }) => (
        <div key={name} className={classes.files}>
          {name && <p>{name}</p>}
          <CodeBlock text={body} what={name || 'configuration'} />
        </div>
      ))}
    </>
  )
}
