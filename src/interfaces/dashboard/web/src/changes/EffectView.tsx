import { Checkbox } from '@mantine/core'
import { useState } from 'react'
import type { Effect, ExpectedDrop } from '~/api/types'
import { UnifiedDiff } from '~/diff/Diff'
import { dropText, effectLines, replayLines, validationLines, type EffectLine } from '~/domain/effect'
import { Coded } from '~/ui/Coded'
import { ToneIcon } from '~/ui/ToneIcon'
import { Violations } from './Violations'
import classes from './EffectView.module.css'

/** The drop that a change declares. Only a change that the data gate watches has one. */
export interface Declaration {
  value?: ExpectedDrop
  onChange: (value: ExpectedDrop | undefined) => void
}

/** The effect of a change in words, followed by its diff. Those of several groups are folded. */
export const EffectView = ({ effect, declaration }: { effect: Effect; declaration?: Declaration }) => (
  <div className={classes.effect}>
    <Lines label="Effect" lines={effectLines({ ...effect, notes: [] })} />
    <Lines label="Warnings" lines={effectLines({ ...effect, sentences: [] })} />
    {effect.policies && (
      <div className={classes.lines}>
        <span aria-hidden>Policies</span>
        <Violations items={effect.policies} />
      </div>
    )}
    <Lines label="Validation" lines={validationLines(effect)} />
    <Lines label="Replay" lines={replayLines(effect)} declaration={declaration} />
    {effect.diffs.map((diff, index) =>
      effect.diffs.length === 1 ? (
        <UnifiedDiff key={index} text={diff.text} place={diff.group} />
      ) : (
        <GroupDiff key={index} {...diff} />
      ),
    )}
  </div>
)

const Lines = ({ label, lines, declaration }: { label: string; lines: EffectLine[]; declaration?: Declaration }) =>
  lines.length > 0 && (
    <div className={classes.lines}>
      <span aria-hidden>{label}</span>
      <ul aria-label={label} aria-live="polite">
        {lines.map(({ tone, text, drop }) => (
          <li key={text}>
            <ToneIcon tone={tone} size={14} />
            <div>
              <Coded text={text} />
              {drop && declaration && (
                <Checkbox
                  mt={6}
                  label={`Tell the data gate to expect a drop of ${dropText(drop)}`}
                  checked={dropText(declaration.value) === dropText(drop)}
                  onChange={(event) => declaration.onChange(event.currentTarget.checked ? drop : undefined)}
                />
              )}
            </div>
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
