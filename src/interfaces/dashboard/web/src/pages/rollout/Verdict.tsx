import { Link } from '@tanstack/react-router'
import { SCOPE } from '~/api/scope'
import type { Rollout, DataCheck } from '~/api/types'
import { isPausedByData, verdictView } from '~/domain/data-gate'
import { dropText } from '~/domain/effect'
import { revisionName, versionName } from '~/domain/format'
import { isOpen } from '~/domain/rollout'
import { is, printFilter, type Term } from '~/filter/terms'
import { Coded } from '~/ui/Coded'
import { Note } from '~/ui/Note'
import { Toned } from '~/ui/Toned'
import { DeclareDrop } from './DeclareDrop'
import classes from './RolloutPage.module.css'

/** Says what follows from a verdict. */
function consequenceOf(rollout: Rollout, { verdict, old, may_be_intended }: DataCheck) {
  const { state, gates, to } = rollout
  if (!isOpen({ state }) || state === 'rolling_back') return undefined
  if (verdict === 'losing' && state !== 'paused' && rollout.on_gate !== 'pause')
    return 'An agent that loses data is reverted, if it has a revision to return to.'
  if (verdict === 'backend' || (verdict === 'losing' && !old.active && !may_be_intended))
    return 'A rollback would restart the collectors and drop the data that they have queued.'
  if (verdict === 'losing') return `The agents on ${revisionName(to)} keep it until you roll back.`
  if (isPausedByData(rollout)) return 'The rollout stays paused until you resume it.'
  const hasNoEvidence = ['cannot_be_judged', 'too_little_traffic', 'not_reporting'].includes(verdict)
  return hasNoEvidence && gates?.require_data
    ? 'The plan requires data, so each stage waits for you to promote it.'
    : undefined
}

/** Selects the agents that an open rollout has reached. An agent that filters too much is not in the state `losing`. */
const reachedBy = ({ group, to }: Rollout): Term[] => [
  is('group', group),
  is('configuration', versionName(to)!),
  { key: 'config_reason', operator: '!=', values: ['waiting'] },
]

/** The verdict of the data gate. A pass is one line. */
export function Verdict({ rollout, data }: { rollout: Rollout; data: DataCheck }) {
  const { tone, label } = verdictView(data)
  const drops = dropText(rollout.expected_drop)
  const declared = drops ? ` The change is meant to drop ${drops}.` : ''
  if (tone === 'ok') {
    const text = <Coded text={`${data.text}${declared}`} />
    return isPausedByData(rollout) ? (
      <Note tone="ok" title="The data arrives again, so you can resume the rollout.">
        {text}
      </Note>
    ) : (
      <Toned tone="ok">{text}</Toned>
    )
  }
  const [uid] = data.new.examples
  const isCurrent = isOpen(rollout) && rollout.state !== 'rolling_back' && data.new.losing > 0
  return (
    <Note tone={tone} title={label} actions={!SCOPE && <DeclareDrop rollout={rollout} />}>
      <p>
        <Coded text={data.text} /> {consequenceOf(rollout, data)}
        {declared}
      </p>
      <p className={classes.links}>
        {isCurrent && (
          <Link className="link" to="/agents" search={{ filter: printFilter(reachedBy(rollout)) }}>
            Show the agents on {revisionName(rollout.to)}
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
