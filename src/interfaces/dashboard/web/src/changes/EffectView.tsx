import { useState } from 'react'
import type { Effect } from '~/api/types'
import { UnifiedDiff } from '~/diff/Diff'
import { effectLines, type EffectLine } from '~/domain/effect'
import { Coded } from '~/ui/Coded'
import { ToneIcon } from '~/ui/ToneIcon'
import { Violations } from './Violations'
import classes from './EffectView.module.css'

/** The effect of a change in words, followed by its diff. Those of several groups are folded. */
export const EffectView = ({ effect }: { effect: Effect }) => (
  <div className={classes.effect}>
    <Lines label="Effect" lines={effectLines({ ...effect, notes: [] })} />
    <Lines label="Warnings" lines={effectLines({ ...effect, sentences: [] })} />
    {effect.policies && (
      <div className={classes.lines}>
        <span aria-hidden>Policies</span>
        <Violations items={effect.policies} />
      </div>
    )}
    {effect.diffs.map((diff, index) =>
      effect.diffs.length === 1 ? (
        <UnifiedDiff key={index} text={diff.text} place={diff.group} />
      ) : (
        <GroupDiff key={index} {...diff} />
      ),
    )}
  </div>
)

const Lines = ({ label, lines }: { label: string; lines: EffectLine[] }) =>
  lines.length > 0 && (
    <div className={classes.lines}>
      <span aria-hidden>{label}</span>
      <ul aria-label={label} aria-live="polite">
        {lines.map(({ tone, text }) => (
          <li key={text}>
            <ToneIcon tone={tone} size={14} />
            <span>
              <Coded text={text} />
            </span>
          </li>
        ))}
      </ul>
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
