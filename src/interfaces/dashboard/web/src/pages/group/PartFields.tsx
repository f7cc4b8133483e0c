import { ActionIcon, Checkbox, NativeSelect, TextInput, Tooltip } from '@mantine/core'
import { IconArrowUp, IconX } from '@tabler/icons-react'
import { useQuery } from '@tanstack/react-query'
import { useState } from 'react'
import { configurationQuery, configurationsQuery } from '~/api/configurations'
import type { Part } from '~/api/types'
import { duration, exactDuration } from '~/domain/format'
import { endAfter, LIFETIMES } from '~/domain/parts'
import { versionLabel } from '~/parts/Failures'
import { selectOf } from '~/ui/select'
import classes from './PartsDialog.module.css'

interface Props {
  /** The position of the part, starting at 1. */
  number: number
  part: Part
  onChange: (part: Part) => void
  onMoveUp?: () => void
  onRemove: () => void
}

/** One row of the list of parts. */
export function PartFields({ number, part, onChange, onMoveUp, onRemove }: Props) {
  const stored = useQuery(configurationsQuery()).data
  const own = useQuery({ ...configurationQuery(part.name), enabled: part.name !== '' }).data
  const saved = own?.versions ?? []
  // The request has a number, so that a version that is saved after the dry run cannot start in its place.
  const choose = (name: string) =>
    onChange({ ...part, name, version: stored?.find((one) => one.name === name)?.newest })
  const versions = new Set([...saved.map(({ version }) => version), part.version ?? ''].map(String))
  return (
    <div role="group" aria-label={`Part ${number}`}>
      <NativeSelect
        aria-label="Configuration"
        {...selectOf(
          part.name,
          'Choose…',
          stored?.map(({ name }) => name),
        )}
        onChange={(event) => choose(event.currentTarget.value)}
      />
      <NativeSelect
        size="xs"
        aria-label="Version"
        value={part.version ?? ''}
        data={[...versions].map((value) => ({ value, label: versionLabel(value, own?.failures, Number(value)) }))}
        onChange={(event) => onChange({ ...part, version: Number(event.currentTarget.value) })}
      />
      <TextInput
        size="xs"
        aria-label="Selector"
        placeholder="all members"
        value={part.selector ?? ''}
        classNames={{ input: classes.code }}
        onChange={(event) => onChange({ ...part, selector: event.currentTarget.value.trimStart() || undefined })}
      />
      <EndField until={part.until ?? undefined} onChange={(until) => onChange({ ...part, until })} />
      <Checkbox
        label="Overrides"
        checked={part.override ?? false}
        onChange={(event) => onChange({ ...part, override: event.currentTarget.checked || undefined })}
      />
      <div className={classes.buttons}>
        {onMoveUp && (
          <Tooltip label="Move up">
            <ActionIcon aria-label="Move up" onClick={onMoveUp}>
              <IconArrowUp size={15} />
            </ActionIcon>
          </Tooltip>
        )}
        <Tooltip label="Remove">
          <ActionIcon aria-label="Remove" onClick={onRemove}>
            <IconX size={15} />
          </ActionIcon>
        </Tooltip>
      </div>
    </div>
  )
}

/** Chooses how long a part stays. A temporary part can also keep the end that it has. */
function EndField({ until, onChange }: { until?: string; onChange: (until?: string) => void }) {
  const [ends] = useState(() => {
    const now = Date.now()
    return [
      { value: '', label: 'Permanently' },
      ...(until ? [{ value: until, label: `${duration((Date.parse(until) - now) / 1_000)} more` }] : []),
      ...LIFETIMES.map((seconds) => ({ value: endAfter(seconds, now), label: `For ${exactDuration(seconds)}` })),
    ]
  })
  return (
    <NativeSelect
      size="xs"
      aria-label="Stays"
      value={until ?? ''}
      data={ends}
      onChange={(event) => onChange(event.currentTarget.value || undefined)}
    />
  )
}
