import { useQuery } from '@tanstack/react-query'
import { Link } from '@tanstack/react-router'
import { agentFlowQuery } from '~/api/flow'
import { rolloutQuery } from '~/api/rollouts'
import { SCOPE } from '~/api/scope'
import type { Agent, AgentFlow } from '~/api/types'
import { hasReached } from '~/domain/data-gate'
import { revisionName } from '~/domain/format'
import { useHeldRollouts } from '~/flow/GateNote'
import { useCanOpenGroup } from '~/session/team'
import { Coded } from '~/ui/Coded'
import { Note } from '~/ui/Note'
import { Clock, Time } from '~/ui/Time'
import { changeBefore } from './version-changes'
import classes from './Diagnosis.module.css'

/** Explains why an agent loses data, or why its figures are missing or old. */
export function FlowNote({ agent }: { agent: Agent }) {
  const flow = useQuery(agentFlowQuery(agent.instance_uid)).data
  if (flow?.state === 'losing') return <Loss agent={agent} flow={flow} />
  if (flow?.state === 'cannot_be_judged') {
    return (
      <Note tone="off" title="Its data cannot be judged">
        <Coded text={flow.reason ?? ''} />
      </Note>
    )
  }
  if (flow?.state !== 'not_reporting' || (flow.cause === 'disconnected' && !flow.at)) return null
  const title = flow.at ? (
    <>
      Its metrics are <Time at={flow.at} suffix=" old" />
    </>
  ) : (
    'Its metrics have not arrived'
  )
  return (
    <Note tone={flow.cause === 'starting' || flow.cause === 'disconnected' ? 'off' : 'warn'} title={title}>
      <Coded text={flow.reason ?? ''} />
    </Note>
  )
}

function Loss({ agent, flow: { reason, losing_since, exporters, series } }: { agent: Agent; flow: AgentFlow }) {
  const exporter = exporters.find(({ losing }) => losing)
  const canOpenGroup = useCanOpenGroup()
  const recent = agent.group && !canOpenGroup(agent.group) ? undefined : changeBefore(series.markers, losing_since)
  const rollout = useQuery({ ...rolloutQuery(recent?.rollout ?? ''), enabled: Boolean(recent) }).data
  const held = useHeldRollouts()?.find((one) => hasReached(one, agent))
  const change = rollout && rollout.data?.verdict !== 'backend' ? recent : undefined
  const involved = held?.id ?? change?.rollout
  return (
    <Note tone="bad" title={<Coded text={reason ?? 'The agent loses data.'} />}>
      <p>
        {losing_since && (
          <>
            This began at <Clock at={losing_since} />
            {change && `, after the change to ${revisionName(change.to)}`}.{' '}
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
        {involved && (
          <Link className="link" to="/rollouts/$id" params={{ id: involved }}>
            Show rollout
          </Link>
        )}
      </p>
    </Note>
  )
}
