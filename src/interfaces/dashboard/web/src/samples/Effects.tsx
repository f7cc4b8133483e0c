/** The differences at a step, summed by field and by service. */
import { IconArrowRight, IconMinus, IconPlus, IconReplace, type Icon } from '@tabler/icons-react'
import { useState, type ReactNode } from 'react'
import type { ReplayDetail } from '~/api/types'
import { dataSize, share } from '~/domain/figures'
import { capitalize, count, plural } from '~/domain/format'
import { countAfter, countBefore } from '~/domain/samples'
import { Status } from '~/ui/Status'
import { Table } from '~/ui/Table'
import table from '~/ui/Table.module.css'
import { Toned } from '~/ui/Toned'
import { FieldName, Masked } from './Names'
import classes from './Replay.module.css'

/** The number of rows that are shown at first. */
const SHOWN = 4

const ICONS: Record<string, Icon> = { removed: IconMinus, added: IconPlus, renamed: IconArrowRight }

/** A table whose last two columns are numbers, and whose later rows are folded. */
function Folded({ columns, noun, rows }: { columns: string[]; noun: string; rows: ReactNode[] }) {
  const [showsAll, setShowsAll] = useState(false)
  return (
    <div className={classes.effects}>
      <Table columns={columns} numbers={columns.slice(-2)}>
        {showsAll ? rows : rows.slice(0, SHOWN)}
      </Table>
      {rows.length > SHOWN && (
        <button type="button" className="link" aria-expanded={showsAll} onClick={() => setShowsAll(!showsAll)}>
          {showsAll ? `Fewer ${noun}s` : plural(rows.length - SHOWN, `more ${noun}`)}
        </button>
      )}
    </div>
  )
}

export const FieldEffects = ({ fields }: Pick<ReplayDetail, 'fields'>) => (
  <Folded
    columns={['Effect', 'Field', 'Detail', 'Records', 'Size']}
    noun="field"
    rows={fields.map(({ change, field, to, records, values, growth }, index) => (
      <tr key={index}>
        <td>
          <Status view={{ label: capitalize(change), tone: 'ok', icon: ICONS[change] ?? IconReplace }} />
        </td>
        <td>
          <FieldName name={field} />
        </td>
        <td className="quiet">
          {to ? (
            <>
              is now <FieldName name={to} />
            </>
          ) : (
            plural(values, 'value', 'different values')
          )}
        </td>
        <td className={table.number}>{count(records)}</td>
        <td className={table.number}>{`${growth < 0 ? '−' : growth > 0 ? '+' : ''}${dataSize(Math.abs(growth))}`}</td>
      </tr>
    ))}
  />
)

interface ServicesProps extends Pick<ReplayDetail, 'services'> {
  sides: [string, string]
  isLoss: boolean
}

export function Services({ services, sides, isLoss }: ServicesProps) {
  const most = Math.max(1, ...services.flatMap((service) => [countBefore(service), countAfter(service)]))
  const width = (value: number) => ({ width: `${(120 * value) / most}px` })
  const row = (service: ServicesProps['services'][number], index: number) => {
    const [before, after] = [countBefore(service), countAfter(service)]
    const kept = before ? `${share((before - service.dropped) / before)} kept` : 'All are new'
    return (
      <tr key={index}>
        <td>{service.service ? <Masked text={service.service} /> : <span className="quiet">No name</span>}</td>
        <td>
          <span className={classes.bar} style={width(before)}>
            <i style={width(after)} />
          </span>
        </td>
        <td>
          {isLoss && !after ? (
            <Toned tone="bad">Nothing arrives any more</Toned>
          ) : (
            <span className="quiet">{kept}</span>
          )}
        </td>
        <td className={table.number}>{count(before)}</td>
        <td className={table.number}>{count(after)}</td>
      </tr>
    )
  }
  return <Folded columns={['Service', 'Kept', 'Detail', ...sides]} noun="service" rows={services.map(row)} />
}
