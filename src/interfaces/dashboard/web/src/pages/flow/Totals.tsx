import type { FleetFlow, Signal } from '~/api/types'
import { rate } from '~/domain/figures'
import { balanceOf, FLOW_STATES } from '~/domain/flow'
import { Swatch, type Outcome } from '~/flow/Swatch'
import classes from './FlowPage.module.css'

/**
 * The sum of the groups, which is also the legend of the diagram. Refused items are outside it. The sum is approximate,
 * because an item may be accepted in one period and sent in the next.
 */
export function Totals({ flow, signal, subject }: { flow: FleetFlow; signal: Signal; subject?: string }) {
  const rates = flow.signals[signal]
  const { undelivered, surplus } = balanceOf(rates)
  const term = (sign: string, label: string, value: number, outcome?: Outcome, about?: string) => (
    <span title={about}>
      {sign && <span className={classes.sign}>{sign}</span>}
      {outcome && <Swatch of={outcome} />} {label}{' '}
      <strong>{rate(value, Math.max(rates.accepted, rates.sent) || value)}</strong>
    </span>
  )
  return (
    <p className={classes.totals}>
      {subject && <b>{subject}:</b>}
      {term('', 'Accepted', rates.accepted)}
      {surplus > 0 && term('+', 'Copied or from queues', surplus)}
      {term('≈', 'Delivered', rates.sent, 'sent')}
      {rates.unconfirmed > 0 &&
        term('+', 'Cannot be judged', rates.unconfirmed, 'unconfirmed', FLOW_STATES.cannot_be_judged.about)}
      {term('+', 'Filtered', rates.filtered, 'filtered')}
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
