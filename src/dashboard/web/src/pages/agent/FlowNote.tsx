import { useQuery } from '@tanstack/react-query'
import { Link } from '@tanstack/react-router'
import { agentFlowQuery } from '~/api/flow'
import { SCOPE } from '~/api/scope'
import type { Agent, AgentFlow } from '~/api/types'
import { versionName } from '~/domain/format'
import { Coded } from '~/ui/Coded'
import { Note } from '~/ui/Note'
import { Time } from '~/ui/Time'
import classes from './Diagnosis.module.css'

/** A loss shows only in the reports after a change, so a change that lies this far before it may be its cause. */
const CAUSE_MS = 300_000

/** Explains why an agent loses data, or why its figures are missing or old. */
export function FlowNote({ agent }: { agent: Agent }) {
  const flow = useQuery(agentFlowQuery(agent.instance_uid)).data
  if (flow?.state === 'losing') return <Loss agent={agent} flow={flow} />
  if (flow?.state !== 'no_telemetry' || (flow.cause === 'offline' && !flow.at)) return null
  const title = flow.at ? (
    <>
      Its metrics are <Time at={flow.at} suffix=" old" />
    </>
  ) : (
    'Its metrics have not arrived'
  )
  return (
    <Note tone={flow.cause === 'starting' || flow.cause === 'offline' ? 'off' : 'warn'} title={title}>
      <Coded text={flow.reason ?? ''} />
    </Note>
  )
}

function Loss({ agent, flow: { reason, losing_since, exporters, series } }: { agent: Agent; flow: AgentFlow }) {
  const exporter = exporters.find(({ losing }) => losing)
  const change = series.markers.findLast(({ at }) => {
    const delay = Date.parse(losing_since ?? '') - Date.parse(at)
    return delay >= 0 && delay < CAUSE_MS
  })
  return (
    <Note tone="bad" title={<Coded text={reason ?? 'The agent loses data.'} />}>
      <p>
        {losing_since && (
          <>
            This began <Time at={losing_since} />
            {change && `, after the change to ${versionName(change.to)}`}.{' '}
          </>
        )}
        The metrics do not say why, but the collector’s log usually does.
      </p>
      <p className={classes.links}>
        {!SCOPE && (
          <Link
            className="link"
            to="/agents/$uid"
            params={{ uid: agent.instance_uid }}
            search={{ tab: 'logs' }}
            replace
          >
            Read its log
          </Link>
        )}
        <Link className="link" to="/flow" search={{ signal: exporter?.signal, focus: agent.group ?? undefined }}>
          Show in Flow
        </Link>
        {change && (
          <Link className="link" to="/rollouts/$id" params={{ id: change.rollout }}>
            Show rollout
          </Link>
        )}
      </p>
    </Note>
  )
}
