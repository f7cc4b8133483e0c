import { SegmentedControl } from '@mantine/core'
import type { Signal } from '~/api/types'
import { SIGNALS } from '~/domain/flow'
import { capitalize } from '~/domain/format'
import type { Tone } from '~/domain/tones'
import { Toned } from '~/ui/Toned'

interface Props {
  value: Signal
  toneOf: (signal: Signal) => Tone
  onChange: (signal: Signal) => void
}

/** Chooses the signal that charts show. */
export const SignalSwitch = ({ value, toneOf, onChange }: Props) => (
  <SegmentedControl
    aria-label="Signal"
    value={value}
    data={SIGNALS.map((signal) => ({
      value: signal,
      label: <Toned tone={toneOf(signal)}>{capitalize(signal)}</Toned>,
    }))}
    onChange={(signal) => onChange(signal as Signal)}
  />
)
