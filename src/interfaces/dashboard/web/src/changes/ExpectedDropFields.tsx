import { Checkbox, NumberInput } from '@mantine/core'
import type { ExpectedDrop } from '~/api/types'
import { SIGNALS } from '~/domain/flow'
import { capitalize } from '~/domain/format'
import dialog from '~/ui/Dialog.module.css'

interface Props {
  value?: ExpectedDrop
  onChange: (value: ExpectedDrop | undefined) => void
}

/** Declares the share of each signal that one change is meant to drop. */
export const ExpectedDropFields = ({ value, onChange }: Props) => (
  <>
    <Checkbox
      label="This change drops data on purpose"
      description="The data gate does not count the declared filtering, sampling or removal as a loss."
      checked={Boolean(value)}
      onChange={(event) => onChange(event.currentTarget.checked ? {} : undefined)}
    />
    {value && (
      <div className={dialog.row}>
        {SIGNALS.map((signal) => (
          <NumberInput
            key={signal}
            size="xs"
            label={`${capitalize(signal)}, %`}
            placeholder="0"
            min={0}
            max={100}
            clampBehavior="strict"
            allowDecimal={false}
            hideControls
            value={value[signal] ?? ''}
            onChange={(percent) => onChange({ ...value, [signal]: percent === '' ? undefined : Number(percent) })}
          />
        ))}
      </div>
    )}
  </>
)
