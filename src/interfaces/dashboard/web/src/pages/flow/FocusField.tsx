import { CloseButton, TextInput } from '@mantine/core'
import { IconFocus2 } from '@tabler/icons-react'
import { useState } from 'react'
import type { FleetFlow } from '~/api/types'
import { useView } from './view'

const LABEL = 'Focus on a group or host'

/** Chooses the focus by name, which also finds the rows that are folded. */
export function FocusField({ flow }: { flow: FleetFlow }) {
  const { focus, change } = useView()
  const [typed, setTyped] = useState<string>()
  const names = [...new Set([...flow.groups, ...flow.destinations].map(({ name }) => name))]
  const enter = (text: string) => {
    setTyped(text)
    if (!text || names.includes(text)) change({ focus: text || undefined })
  }
  return (
    <>
      <TextInput
        size="xs"
        w={220}
        aria-label={LABEL}
        placeholder={LABEL}
        list="flow-names"
        leftSection={<IconFocus2 size={15} aria-hidden />}
        rightSection={
          focus && <CloseButton size="sm" aria-label="Clear the focus" onClick={() => change({ focus: undefined })} />
        }
        value={typed ?? focus ?? ''}
        onChange={(event) => enter(event.currentTarget.value)}
        onBlur={() => setTyped(undefined)}
      />
      <datalist id="flow-names">
        {names.map((name) => (
          <option key={name} value={name} />
        ))}
      </datalist>
    </>
  )
}
