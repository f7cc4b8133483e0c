import { TextInput } from '@mantine/core'
import { useDebouncedCallback } from '@mantine/hooks'
import { IconSearch } from '@tabler/icons-react'
import { useNavigate } from '@tanstack/react-router'
import { useEffect, useRef } from 'react'

/** A search field for the parameter `text` of the URL. */
export function NameSearch({ label, text }: { label: string; text: string }) {
  const navigate = useNavigate()
  const input = useRef<HTMLInputElement>(null)
  const find = useDebouncedCallback(
    (next: string) => void navigate({ to: '.', search: { text: next || undefined }, replace: true }),
    150,
  )
  useEffect(() => {
    // While the user types, the field is ahead of the URL.
    if (input.current && input.current !== document.activeElement) input.current.value = text
  }, [text])
  return (
    <TextInput
      ref={input}
      maw={320}
      mb={14}
      aria-label={label}
      placeholder="Find by name"
      leftSection={<IconSearch size={15} />}
      onChange={(event) => find(event.currentTarget.value.trim())}
    />
  )
}
