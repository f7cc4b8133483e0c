import { NativeSelect } from '@mantine/core'
import { exactDuration } from '~/domain/format'

interface Props {
  /** Without it, the setting of the cluster applies. */
  seconds?: number
  onChange: (seconds?: number) => void
}

/** Chooses how long the agents of a token or a rule stay listed without a connection. */
export const ForgetField = ({ seconds = 0, onChange }: Props) => (
  <NativeSelect
    label="Forget a disconnected agent"
    description="Choose a short time for pods and other hosts that do not return."
    data={[...new Set([0, 600, 3_600, 86_400, 7 * 86_400, seconds])].map((one) => ({
      value: String(one),
      label: one ? `After ${exactDuration(one)}` : 'After the default time',
    }))}
    value={seconds}
    onChange={(event) => onChange(Number(event.currentTarget.value) || undefined)}
  />
)
