import type { ReactNode } from 'react'
import type { FleetFlow, Rates } from '~/api/types'
import { rate } from '~/domain/figures'
import { ratesTone } from '~/domain/flow'
import table from '~/ui/Table.module.css'
import { Toned } from '~/ui/Toned'
import classes from './FlowTable.module.css'

interface FlowRow {
  key: string
  name: ReactNode
  rates: Rates
  /** The edges on which the data leaves. */
  edges: FleetFlow['edges']
}

/** A rate of failed items, which stands out unless it is zero. */
export const Failed = ({ value }: { value: number }) => (
  <span className={value ? classes.failed : 'quiet'}>{rate(value)}</span>
)

/** The outcomes of the data, with one row for each signal or group. */
export const FlowTable = ({ heading, rows, isOld }: { heading: string; rows: FlowRow[]; isOld: boolean }) => (
  <div className={classes.frame} data-stale={isOld || undefined}>
    <table className={table.table}>
      <thead>
        <tr>
          <th>{heading}</th>
          <th className={table.number}>Accepted</th>

          <th className={table.number}>Filtered</th>
          <th className={table.number}>Failed</th>
          <th className={table.number}>Sent</th>
          <th>To</th>
        </tr>
      </thead>
      <tbody>
        {rows.map(({ key, name, rates, edges }) => (
          <tr key={key}>
            <td>
              <Toned
                tone={ratesTone(
                  rates,
                  edges.some(({ losing }) => losing > 0),
                  isOld,
                )}
              >
                {name}
              </Toned>
              {rates.refused > 0 && <p className="quiet">{rate(rates.refused)} refused</p>}
            </td>
            <td className={table.number} data-label="accepted">
              {rate(rates.accepted)}
            </td>

            <td className={table.number} data-label="filtered">
              {rate(rates.filtered)}
            </td>
            <td className={table.number} data-label="failed">
              <Failed value={rates.failed} />
            </td>
            <td className={table.number} data-label="sent">
              {rate(rates.sent)}
              {rates.unconfirmed > 0 && <p className="quiet">{rate(rates.unconfirmed)} not judged</p>}
            </td>
            <td className={classes.targets}>
              {edges.map(({ to }) => (
                <p key={to}>{to}</p>
              ))}
            </td>
          </tr>
        ))}
      </tbody>
    </table>
  </div>
)
