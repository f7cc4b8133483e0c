import type { Rates } from '~/api/types'
import { rate } from '~/domain/figures'
import { balanceOf } from '~/domain/flow'
import { Swatch, type Outcome } from '~/flow/RatesBar'
import classes from './FlowPage.module.css'

/** The sum of all groups, which is also the legend of the diagram. Refused items are outside it. */
export function Totals({ rates }: { rates: Rates }) {
  const { undelivered, copied } = balanceOf(rates)
  const term = (sign: string, label: string, value: number, outcome?: Outcome, about?: string) => (
    <span title={about}>
      {sign && <span className={classes.sign}>{sign}</span>}
      {outcome && <Swatch of={outcome} />} {label}{' '}
      <strong>{rate(value, Math.max(rates.accepted, rates.sent) || value)}</strong>
    </span>
  )
  return (
    <p className={classes.totals}>
      {term('', 'Received', rates.accepted)}
      {copied > 0 && term('+', 'Copied', copied, undefined, 'Several exporters send the same items, or queues drain.')}
      {term('=', 'Delivered', rates.sent, 'sent')}
      {term('+', 'Filtered on purpose', rates.filtered, 'filtered')}
      {term('+', 'Failed', rates.failed, 'failed')}
      {undelivered > 0 &&
        term(
          '+',
          'Queued or uncounted',
          undelivered,
          undefined,
          'These items wait in a queue, or went to a component or a group that reports no figures.',
        )}
      {rates.refused > 0 && (
        <span className={classes.apart}>
          {term('', 'Refused', rates.refused, 'refused')} <span className="quiet">senders may retry</span>
        </span>
      )}
    </p>
  )
}
