import { Radio } from '@mantine/core'
import { PACES } from '~/domain/group'
import classes from './PaceFields.module.css'

interface Props<T extends string> {
  value: T
  /** A further choice, beside the paces. */
  extra?: { value: T; label: string; description: string }
  onChange: (value: T) => void
}

/** Chooses how a group rolls out its changes. */
export const PaceFields = <T extends string>({ value, extra, onChange }: Props<T>) => (
  <Radio.Group
    label="How fast?"
    description="The group keeps this choice for later changes."
    value={value}
    onChange={(next) => onChange(next as T)}
  >
    <div className={classes.paces}>
      {Object.entries(PACES).map(([pace, texts]) => (
        <Radio key={pace} value={pace} {...texts} />
      ))}
      {extra && <Radio {...extra} />}
    </div>
  </Radio.Group>
)
