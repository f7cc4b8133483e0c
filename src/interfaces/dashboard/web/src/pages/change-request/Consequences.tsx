import { IconArrowsRightLeft, IconEqual, IconRefresh, type Icon } from '@tabler/icons-react'
import type { ChangeRequest } from '~/api/types'
import { Section } from '~/ui/Section'
import { ToneIcon } from '~/ui/ToneIcon'
import classes from './ChangeRequestPage.module.css'

/** The icons of harmless consequences. Every other kind is a warning, also one that only a newer node knows. */
const ICONS: Record<string, Icon> = { move: IconArrowsRightLeft, restart: IconRefresh, unchanged: IconEqual }

/** The effect of a change in words. */
export const Consequences = ({ request: { state, consequences } }: { request: ChangeRequest }) => (
  <Section
    title={state === 'open' ? 'What will happen' : 'What was requested'}
    aside="Worked out by Ampora when the change was requested"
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
