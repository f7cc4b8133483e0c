import { TextInput } from '@mantine/core'

export const isName = (text: string) => /^[a-z0-9][a-z0-9._-]{0,62}$/.test(text)

interface Props {
  value: string
  example?: string
  isTaken?: boolean
  onChange: (name: string) => void
}

/** The name of something new. */
export const NameInput = ({ value, example = 'node-agent', isTaken, onChange }: Props) => (
  <TextInput
    data-autofocus
    label="Name"
    description={`Such as ${example}. It cannot be changed later.`}
    value={value}
    error={
      isTaken
        ? 'This name is in use'
        : value !== '' && !isName(value) && 'Up to 63 lowercase letters, digits, dots, hyphens and underscores'
    }
    onChange={(event) => onChange(event.currentTarget.value)}
  />
)
