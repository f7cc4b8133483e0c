import type { ChangeRequest } from '~/api/types'
import { Violations } from '~/changes/Violations'
import { noteLines, replayLines, validationLines } from '~/domain/effect'
import { sentence } from '~/domain/format'
import type { Tone } from '~/domain/tones'
import { Coded } from '~/ui/Coded'
import { Section } from '~/ui/Section'
import { TimeLeft } from '~/ui/Time'
import { ToneIcon } from '~/ui/ToneIcon'
import classes from './ChangeRequestPage.module.css'

function checksOf({ effect }: ChangeRequest): [Tone, string][] {
  const { notes = [], failures, policies, destinations, starts } = effect
  const trials = [...validationLines(effect), ...replayLines(effect)]
  const checks = [...trials, ...noteLines({ notes, starts })].map(({ tone, text }): [Tone, string] => [tone, text])
  // The node refuses such a change before it becomes a request.
  if (starts.length) checks.push(['ok', 'The dry run found no missing variable or secret.'])
  if (starts.some(({ to }) => to.parts?.length)) checks.push(['ok', 'The dry run found no conflict between parts.'])
  if (!notes.length && !failures && !policies && !trials.some(({ tone }) => tone === 'warn' || tone === 'bad'))
    checks.push(['ok', 'The dry run gave no warning.'])
  if (destinations.added.length) checks.push(['off', 'Not checked: whether the new destinations answer.'])
  return checks
}

/** The reason for a request, the findings of the checks, and the rules of its approval. */
export function Review({ request }: { request: ChangeRequest }) {
  const { comment, requested_by, effect, state, expires_at } = request
  return (
    <>
      <Section title="Reason" aside={`by ${requested_by}`}>
        <p className={classes.reason}>{comment || <span className="quiet">None was given.</span>}</p>
      </Section>
      {effect.policies && (
        <Section title="Policies">
          <div className={classes.changes}>
            <Violations items={effect.policies} />
          </div>
        </Section>
      )}
      <Section title="Checks">
        <ul className={classes.lines}>
          {checksOf(request).map(([tone, text]) => (
            <li key={text}>
              <ToneIcon tone={tone} />
              <p>
                <Coded text={text} />
              </p>
            </li>
          ))}
        </ul>
      </Section>
      <Section title="Approval">
        <dl className={classes.facts}>
          <div>
            <dt>Why</dt>
            <dd>
              {effect.approval?.map(({ group, text }) => (
                <p key={text}>{sentence(text, [group])}</p>
              ))}
            </dd>
          </div>
          {state === 'open' && (
            <>
              <div>
                <dt>Who may</dt>
                <dd>A person who could make this change, but not {requested_by}.</dd>
              </div>
              <div>
                <dt>Ends</dt>
                <dd>
                  In <TimeLeft until={expires_at} />, or when something that it depends on changes.
                </dd>
              </div>
            </>
          )}
        </dl>
      </Section>
    </>
  )
}
