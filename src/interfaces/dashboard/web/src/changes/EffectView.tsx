import { useState } from 'react'
import type { Effect } from '~/api/types'
import { UnifiedDiff } from '~/diff/Diff'
import { effectLines } from '~/domain/effect'
import { Coded } from '~/ui/Coded'
import { ToneIcon } from '~/ui/ToneIcon'
import classes from './EffectView.module.css'

/** The effect of a change in words, followed by the diff of each group. */
export const EffectView = ({ effect }: { effect: Effect }) => (
  <div className={classes.effect}>
    <ul aria-label="Effect">
      {effectLines(effect).map(({ tone, text }) => (
        <li key={text}>
          <ToneIcon tone={tone} size={14} />
          <span>
            <Coded text={text} />
          </span>
        </li>
      ))}
    </ul>
    {effect.diffs.map((diff, index) => (
      <GroupDiff key={index} {...diff} />
    ))}
  </div>
)

/** A diff can be long, so its lines are rendered only while it is open. */
function GroupDiff({ group, text }: Effect['diffs'][number]) {
  const [isOpen, setOpen] = useState(false)
  return (
    <details onToggle={(event) => setOpen(event.currentTarget.open)}>
      <summary>Differences in {group}</summary>
      {isOpen && <UnifiedDiff text={text} place={group} />}
    </details>
  )
}
