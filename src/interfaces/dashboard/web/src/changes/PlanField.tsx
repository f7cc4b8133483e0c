import { NativeSelect } from '@mantine/core'
import { PRESETS } from '~/domain/group'

interface Props<T extends string> {
  value: T
  /** A further choice, beside the plans without stages. */
  extra?: Record<string, { label: string; description: string }>
  onChange: (value: T) => void
}

/** Chooses how a group rolls out its changes. */
export function PlanField<T extends string>({ value, extra, onChange }: Props<T>) {
  const plans: NonNullable<typeof extra> = { ...PRESETS, ...extra }
  return (
    <NativeSelect
      size="xs"
      label="Plan"
      description={`${plans[value]?.description ?? ''} The group keeps this plan for later changes.`}
      data={Object.entries(plans).map(([key, { label }]) => ({ value: key, label }))}
      value={value}
      onChange={(event) => onChange(event.currentTarget.value as T)}
    />
  )
}
