import type { Rates } from '~/api/types'
import { rate } from '~/domain/figures'
import { balanceOf } from '~/domain/flow'
import classes from './RatesBar.module.css'

export type Outcome = 'sent' | 'unconfirmed' | 'filtered' | 'undelivered' | 'failed' | 'refused'

/** The pattern of an outcome, for a legend. */
export const Swatch = ({ of }: { of: Outcome }) => <i className={classes.swatch} data-outcome={of} />

/** A stacked bar of the outcomes of the accepted items. */
export function RatesBar({ rates }: { rates: Rates }) {
  const { sent, unconfirmed, filtered, failed } = rates
  const { undelivered } = balanceOf(rates)
  const parts = Object.entries({ sent, unconfirmed, filtered, undelivered, failed }).filter(([, value]) => value > 0)
  const label = parts.map(([outcome, value]) => `${rate(value)} ${outcome}`).join(', ') || 'No data'
  const most = Math.max(...parts.map(([, value]) => value))
  return (
    <div className={classes.bar} role="img" aria-label={label} title={label}>
      {parts.map(([outcome, value]) => (
        <i key={outcome} data-outcome={outcome} style={{ flexGrow: value / most }} />
      ))}
    </div>
  )
}
