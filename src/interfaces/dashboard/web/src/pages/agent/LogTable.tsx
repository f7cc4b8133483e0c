import { IconAlertCircleFilled, IconAlertTriangleFilled, IconInfoCircle } from '@tabler/icons-react'
import { clock } from '~/domain/figures'
import { capitalize, count } from '~/domain/format'
import { Status } from '~/ui/Status'
import table from '~/ui/Table.module.css'
import type { JoinedLine } from './log-lines'
import classes from './LogsTab.module.css'

function levelView(level: string) {
  if (level === 'warn') return { label: 'Warning', tone: 'warn', icon: IconAlertTriangleFilled } as const
  const label = capitalize(level)
  return level === 'error'
    ? ({ label, tone: 'bad', icon: IconAlertCircleFilled } as const)
    : ({ label, tone: 'off', icon: IconInfoCircle } as const)
}

export const LogTable = ({ lines }: { lines: JoinedLine[] }) => (
  <table className={`${table.table} ${classes.lines}`} aria-label="Log">
    <thead>
      <tr>
        <th>Time</th>
        <th>Level</th>
        <th>Message</th>
        <th className={table.number}>Repeats</th>
      </tr>
    </thead>
    <tbody>
      {lines.map(({ seq, at, level, message, repeats, since }) => (
        <tr key={seq}>
          <td className="quiet">
            <code>{clock(at, 'medium')}</code>
          </td>
          <td>
            <Status view={levelView(level)} />
          </td>
          <td className={classes.message}>
            <code>{message}</code>
          </td>
          <td className={table.number}>
            {repeats > 1 && (
              <>
                × {count(repeats)} <p className="quiet">since {clock(since, 'medium')}</p>
              </>
            )}
          </td>
        </tr>
      ))}
    </tbody>
  </table>
)
