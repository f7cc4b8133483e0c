/** The boxes and bands of which a pipeline is drawn. */
import type { CSSProperties, ReactNode } from 'react'
import { dataSize } from '~/domain/figures'
import { count } from '~/domain/format'
import classes from './Steps.module.css'

interface StepProps {
  name: string
  /** The origin of its records, in a word. */
  tag: string
  isChosen?: boolean
  /** Without it, the step has no records to show. */
  onChoose?: () => void
  /** One element for each line. */
  children?: ReactNode
}

export function Step({ name, tag, isChosen = false, onChoose, children }: StepProps) {
  const content = (
    <>
      <span>
        <code>{name}</code> <small>{tag}</small>
      </span>
      {children}
    </>
  )
  return onChoose ? (
    <button type="button" className={classes.step} aria-pressed={isChosen} onClick={onChoose}>
      {content}
    </button>
  ) : (
    <div className={classes.step}>{content}</div>
  )
}

interface BandProps {
  bytes: number
  /** The bytes at the dashed line. */
  earlier: number
  /** The bytes of the full width. */
  widest: number
  /** Without them, the band is short and has no figures. */
  records?: number
  /** Stands in place of the size. */
  remark?: string
}

export const Band = ({ bytes, earlier, widest, records, remark }: BandProps) => (
  <div
    className={classes.band}
    style={{ '--is': bytes / (widest || 1), '--was': earlier / (widest || 1) } as CSSProperties}
  >
    <i data-empty={bytes === 0 || undefined} />
    {records !== undefined && (
      <p>
        <span>
          <b>{count(records)}</b> {records === 1 ? 'record' : 'records'}
        </span>
        {remark ?? dataSize(bytes)}
      </p>
    )}
  </div>
)
