import { TextInput } from '@mantine/core'

export const isName = (text: string) => /^[a-z0-9][a-z0-9._-]{0,62}$/.test(text)

/** The name of a new configuration. */
export const NameInput = ({ value, onChange }: { value: string; onChange: (name: string) => void }) => (
  <TextInput
    data-autofocus
    label="Name"
    description="Such as node-agent. It cannot be changed later."
    value={value}
    error={value !== '' && !isName(value) && 'Up to 63 lowercase letters, digits, dots, hyphens and underscores'}
    onChange={(event) => onChange(event.currentTarget.value)}
  />
)
