import type { ChangeRequest } from '~/api/types'
import { UnifiedDiff } from '~/diff/Diff'
import { listed } from '~/domain/format'
import { Section } from '~/ui/Section'
import classes from './ChangeRequestPage.module.css'

const ACTIONS: Record<string, string> = { create: 'Creates', update: 'Changes', delete: 'Deletes' }

/** The edits of a request, and the differences in the files of agents. Groups with the same diff share it. */
export function Changes({ request: { edits, effect } }: { request: ChangeRequest }) {
  const texts = [...new Set(effect.diffs.map(({ text }) => text))]
  return (
    <Section title="What changes" aside={texts.length > 0 && 'Credentials are redacted'}>
      <div className={classes.changes}>
        <ul className={classes.edits}>
          {edits.map(({ kind, name, action, details }, index) => (
            <li key={index}>
              {ACTIONS[action] ?? action} {kind} <b>{name}</b>
              {details.length > 0 && <code>{details.join('\n').replaceAll(' -> ', ' → ')}</code>}
            </li>
          ))}
        </ul>
        {texts.map((text) => {
          const groups = listed(effect.diffs.filter((diff) => diff.text === text).map(({ group }) => group))
          return (
            <div key={text}>
              <h3>The file in {groups}</h3>
              <UnifiedDiff text={text} place={groups} />
            </div>
          )
        })}
      </div>
    </Section>
  )
}
