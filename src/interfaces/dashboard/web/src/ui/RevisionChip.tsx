import type { Tone } from '~/domain/tones'
import classes from './RevisionChip.module.css'

/** The number of a revision, if it has one. */
export const RevisionChip = ({ number, tone }: { number?: number | null; tone?: Tone }) =>
  number != null && (
    <span className={classes.chip} data-tone={tone}>
      <span className="unseen">Revision </span>
      {number}
    </span>
  )
