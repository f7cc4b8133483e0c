import { TextInput } from '@mantine/core'
import { useDebouncedCallback } from '@mantine/hooks'
import { IconSearch } from '@tabler/icons-react'
import { useNavigate } from '@tanstack/react-router'
import { useFieldOfUrl } from './field-of-url'

interface Props {
  label: string
  text: string
  placeholder?: string
  /** Whether it stands in a row of controls. */
  isInline?: boolean
}

/** A search field for the parameter `text` of the URL. */
export function NameSearch({ label, text, placeholder = 'Find by name', isInline }: Props) {
  const navigate = useNavigate()
  const input = useFieldOfUrl(text)
  const find = useDebouncedCallback(
    (next: string) =>
      void navigate({
        to: '.',
        search: (old) => ({ ...old, text: next || undefined }),
        replace: true,
        resetScroll: false,
      }),
    150,
  )
  return (
    <TextInput
      ref={input}
      {...(isInline ? { size: 'xs', w: 184 } : { maw: 320, mb: 14 })}
      aria-label={label}
      placeholder={placeholder}
      leftSection={<IconSearch size={15} />}
      onChange={(event) => find(event.currentTarget.value.trim())}
    />
  )
}
