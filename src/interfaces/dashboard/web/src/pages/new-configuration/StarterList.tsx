import { Checkbox, TextInput } from '@mantine/core'
import type { Starter } from '~/api/types'
import { Section } from '~/ui/Section'
import classes from './NewConfigurationPage.module.css'

/** The text of each field, by `PART.FIELD`. */
export type Texts = Record<string, string>

/** The fields to fill in, each with its key in the texts. Only a key needs a header. */
export const fieldsOf = ({ name, title, fields }: Starter, texts: Texts) =>
  fields
    .filter(({ kind }) => kind !== 'header' || texts[`${name}.key`])
    .map((field) => ({ ...field, part: name, partTitle: title, key: `${name}.${field.name}` }))

interface Props {
  title: string
  starters: Starter[]
  chosen: string[]
  texts: Texts
  /** The key of the field that the node has refused. */
  refused?: string
  onChoose: (names: string[]) => void
  onType: (texts: Texts) => void
}

/** Sources, processors or destinations. A chosen one shows its fields. */
export const StarterList = ({ title, starters, chosen, texts, refused, onChoose, onType }: Props) => (
  <Section title={title}>
    {starters.map((starter) => (
      <div key={starter.name} className={classes.starter} role="group" aria-label={starter.title}>
        <Checkbox
          label={starter.title}
          description={starter.about}
          checked={chosen.includes(starter.name)}
          onChange={({ currentTarget: { checked } }) =>
            onChoose(checked ? [...chosen, starter.name] : chosen.filter((name) => name !== starter.name))
          }
        />
        {chosen.includes(starter.name) &&
          fieldsOf(starter, texts).map(({ key, title, about, example, kind, required }) => (
            <TextInput
              key={key}
              className={classes.field}
              type={kind === 'secret' ? 'password' : 'text'}
              label={required ? title : `${title} (optional)`}
              description={about}
              placeholder={example}
              autoComplete={kind === 'secret' ? 'new-password' : 'off'}
              spellCheck={false}
              error={key === refused}
              value={texts[key] ?? ''}
              onChange={(event) => onType({ ...texts, [key]: event.currentTarget.value })}
            />
          ))}
      </div>
    ))}
  </Section>
)
