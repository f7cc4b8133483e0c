import { useDebouncedValue } from '@mantine/hooks'
import { useQuery } from '@tanstack/react-query'
import { Link, useNavigate } from '@tanstack/react-router'
import { useState } from 'react'
import { ApiError } from '~/api/client'
import { starterFileQuery, startersQuery } from '~/api/starters'
import type { StarterChoice, Starters } from '~/api/types'
import { RoleButton } from '~/session/RoleButton'
import { TeamField } from '~/session/TeamField'
import { CodeBlock } from '~/ui/Copy'
import { Empty } from '~/ui/Empty'
import { Failure } from '~/ui/Failure'
import { Loaded } from '~/ui/Loaded'
import { isName, NameInput } from '~/ui/NameInput'
import { Page } from '~/ui/Page'
import { Section } from '~/ui/Section'
import { fieldsOf, StarterList, type Texts } from './StarterList'
import { useCreate, type Keys } from './use-create'
import classes from './NewConfigurationPage.module.css'

const PREVIEW_AFTER_MS = 350

export const NewConfigurationPage = () => (
  <Page
    title="New configuration"
    above={<Link to="/configurations">Configurations</Link>}
    lead="Choose what to collect and where to send it. The result is an ordinary file, which you can edit later."
  >
    <Loaded query={useQuery(startersQuery)} rows={12}>
      {(starters) => <Form starters={starters} />}
    </Loaded>
  </Page>
)

/** Asks for the file when the user stops typing. `isCurrent` tells whether it belongs to this very choice. */
function useFile(choice: StarterChoice, isComplete: boolean) {
  const text = JSON.stringify(choice)
  const [settled] = useDebouncedValue(text, PREVIEW_AFTER_MS)
  const query = useQuery({ ...starterFileQuery(choice), enabled: isComplete && settled === text })
  const error = isComplete && query.error instanceof ApiError ? query.error : undefined
  return { file: isComplete && !error ? query.data : undefined, error, isCurrent: !query.isPlaceholderData }
}

function Form({ starters }: { starters: Starters }) {
  const [name, setName] = useState('')
  const [team, setTeam] = useState('')
  const [sources, setSources] = useState<string[]>([])
  const [processors, setProcessors] = useState<string[]>([])
  const [destinations, setDestinations] = useState<string[]>([])
  const [texts, setTexts] = useState<Texts>({})
  const navigate = useNavigate()
  const { create, stored } = useCreate()

  const fields = [
    ...starters.sources.filter((it) => sources.includes(it.name)),
    ...starters.processors.filter((it) => processors.includes(it.name)),
    ...starters.destinations.filter((it) => destinations.includes(it.name)),
  ].flatMap((starter) => fieldsOf(starter, texts))
  // The file gets only the name of a key's secret.
  const values: Texts = {}
  const keys: Keys = {}
  for (const { key, part, partTitle, kind } of fields) {
    const text = texts[key]?.trim()
    const secret = `${isName(name) ? name : 'name'}-${part}`
    if (text) values[key] = kind === 'secret' ? secret : text
    if (text && kind === 'secret') keys[secret] = { value: text, field: key, partTitle }
  }
  const empty = fields.find(({ key, required }) => required && !values[key])
  const incomplete =
    !sources.length || !destinations.length
      ? 'Choose a source and a destination.'
      : empty && `Fill in the ${empty.title.toLowerCase()}.`
  const { file, error, isCurrent } = useFile({ sources, processors, destinations, values }, !incomplete)
  const unnamed = isName(name) ? undefined : 'Enter a name.'
  const why = unnamed ?? incomplete ?? error?.message ?? (file && isCurrent ? undefined : 'Writing the file…')
  const refusal = error ?? (create.error instanceof ApiError ? create.error : undefined)
  const list = { texts, refused: refusal?.details?.[0]?.pointer?.split('/')[2], onType: setTexts }

  return (
    <>
      <div className={classes.columns}>
        <div className={classes.choices}>
          <NameInput value={name} onChange={setName} />
          <TeamField value={team} none="all teams can read it" onChange={setTeam} />
          <StarterList {...list} title="Sources" starters={starters.sources} chosen={sources} onChoose={setSources} />
          <StarterList
            {...list}
            title="Destinations"
            starters={starters.destinations}
            chosen={destinations}
            onChoose={setDestinations}
          />
          <StarterList
            {...list}
            title="Processors (optional)"
            starters={starters.processors}
            chosen={processors}
            onChoose={setProcessors}
          />
        </div>
        <div className={classes.file}>
          <Section title="File">
            {file ? (
              <CodeBlock text={file.body} what="the file" wraps />
            ) : (
              <Empty title="No file yet">It appears when the sources and destinations have what they need.</Empty>
            )}
          </Section>
        </div>
      </div>
      <div className={classes.footer}>
        {create.error && (
          <Failure
            title={stored.length ? `Only ${stored.join(' and ')} was stored` : 'Not created'}
            error={create.error}
          />
        )}
        <p className={error ? classes.refusal : 'quiet'} role="status">
          {error?.message ?? why ?? 'No agent changes until you roll it out.'}
        </p>
        <RoleButton
          needs="operator"
          why={unnamed}
          onClick={() =>
            void navigate({ to: '/configurations/$name/edit', params: { name }, search: { team: team || undefined } })
          }
        >
          Write YAML instead
        </RoleButton>
        <RoleButton
          needs="operator"
          why={why}
          variant="filled"
          loading={create.isPending}
          onClick={() => file && create.mutate({ name, team: team || undefined, file, keys })}
        >
          Create configuration
        </RoleButton>
      </div>
    </>
  )
}
