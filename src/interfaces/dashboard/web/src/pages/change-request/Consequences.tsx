import { IconArrowsRightLeft, IconEqual, IconRefresh, type Icon } from '@tabler/icons-react'
import type { ChangeRequest } from '~/api/types'
import { useIsAtLeast } from '~/session/permission'
import { Section } from '~/ui/Section'
import { ToneIcon } from '~/ui/ToneIcon'
import classes from './ChangeRequestPage.module.css'

/** The icons of harmless consequences. Every other kind is a warning, also one that only a newer node knows. */
const ICONS: Record<string, Icon> = { move: IconArrowsRightLeft, restart: IconRefresh, unchanged: IconEqual }

/** The effect of a change in words. */
export function Consequences({ request: { state, consequences } }: { request: ChangeRequest }) {
  const isPresent = useIsAtLeast('operator') && state === 'open'
  return (
    <Section
      title={state === 'open' ? 'What will happen' : 'What was requested'}
      aside={isPresent ? 'With the agents of this moment' : 'As it was when the change was requested'}
    >
      <ul className={classes.lines}>
        {consequences.map(({ kind, text, detail }, index) => {
          const Icon = ICONS[kind]
          return (
            <li key={index}>
              {Icon ? <Icon size={16} stroke={1.6} aria-hidden /> : <ToneIcon tone="warn" />}
              <p>
                <b>{text}</b> <span className="quiet">{detail}</span>
              </p>
            </li>
          )
        })}
      </ul>
    </Section>
  )
}
