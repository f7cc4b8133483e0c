import { IconFilter } from '@tabler/icons-react'
import type { Tone } from '~/domain/tones'
import { ToneIcon } from './ToneIcon'
import classes from './Tag.module.css'

interface Props {
  x: number
  /** The baseline of the text. */
  y: number
  tone: Tone | 'filtered'
  children: string
}

/** Text with the icon of a tone, inside a drawing. Filtering is usually intended, so it has a funnel and no colour. */
export const Tag = ({ x, y, tone, children }: Props) => (
  <g className={classes.tag} data-tone={tone === 'filtered' ? 'off' : tone} transform={`translate(${x} ${y - 11.5})`}>
    <g aria-hidden>
      {tone === 'filtered' ? <IconFilter size={14} stroke={1.5} /> : <ToneIcon tone={tone} size={14} />}
    </g>
    <text x={19} y={11.5}>
      {children}
    </text>
  </g>
)
