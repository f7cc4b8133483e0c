import { Link } from '@tanstack/react-router'
import { SCOPE } from '~/api/scope'
import type { Rollout, RolloutData } from '~/api/types'
import { SIGNALS } from '~/domain/flow'
import { listed, versionName } from '~/domain/format'
import { isOpen } from '~/domain/rollout'
import { is, printFilter } from '~/filter/terms'
import { Coded } from '~/ui/Coded'
import { Note } from '~/ui/Note'
import { Toned } from '~/ui/Toned'
import { verdictView } from './verdicts'
import classes from './RolloutPage.module.css'

/** Says what follows from a verdict. */
function consequenceOf({ state, gates, to }: Rollout, { verdict }: RolloutData) {
  if (!isOpen({ state }) || state === 'rolling_back') return undefined
  if (verdict === 'losing') return `The agents on ${versionName(to)} keep it until you roll back.`
  if (verdict === 'backend') return 'A rollback would restart the collectors and drop the data that they have queued.'
  const hasNoEvidence = verdict === 'too_little_traffic' || verdict === 'no_telemetry'
  return hasNoEvidence && gates?.require_data
    ? 'The plan requires data, so each stage waits for you to advance it.'
    : undefined
}

/** The verdict of the data gate. A pass is one line. */
export function Verdict({ rollout, data }: { rollout: Rollout; data: RolloutData }) {
  const { tone } = verdictView(data)
  const drops = SIGNALS.flatMap((signal) =>
    rollout.expected_drop?.[signal] ? `${rollout.expected_drop[signal]} % of ${signal}` : [],
  )
  const declared = drops.length > 0 && ` The change is meant to drop ${listed(drops)}.`
  if (tone === 'ok')
    return (
      <Toned tone="ok">
        <Coded text={data.text} />
        {declared}
      </Toned>
    )
  const [finding, ...rest] = data.text.split(/(?<=\.) (?=[A-Z])/)
  const [uid] = data.new.examples
  const isCurrent = isOpen(rollout) && data.new.losing > 0
  return (
    <Note tone={tone} title={<Coded text={finding!} />}>
      <p>
        <Coded text={rest.join(' ')} /> {consequenceOf(rollout, data)}
        {declared}
      </p>
      <p className={classes.links}>
        {isCurrent && (
          <Link
            className="link"
            to="/agents"
            search={{ filter: printFilter([is('group', rollout.group), is('flow', 'losing')]) }}
          >
            Show the agents that lose data
          </Link>
        )}
        {uid && (
          <Link className="link" to="/agents/$uid" params={{ uid }} search={isCurrent && !SCOPE ? { tab: 'logs' } : {}}>
            {isCurrent && !SCOPE ? 'Read the log of one' : 'Show an affected agent'}
          </Link>
        )}
        <Link className="link" to="/flow" search={{ signal: data.signal ?? undefined, focus: rollout.group }}>
          Show in Flow
        </Link>
      </p>
    </Note>
  )
}
