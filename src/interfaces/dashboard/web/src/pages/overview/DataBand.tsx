import { useQuery } from '@tanstack/react-query'
import { Link } from '@tanstack/react-router'
import { flowQuery } from '~/api/flow'
import type { FleetFlow, Signal } from '~/api/types'
import { blamedFor } from '~/domain/data-gate'
import { rate } from '~/domain/figures'
import { coverageText, hasTraffic, isStale, SIGNALS, signalTone } from '~/domain/flow'
import { capitalize } from '~/domain/format'
import { Failed } from '~/flow/FlowTable'
import { useHeldRollouts } from '~/flow/GateNote'
import { RatesBar } from '~/flow/RatesBar'
import { Time, useNow } from '~/ui/Time'
import { Toned } from '~/ui/Toned'
import classes from './DataBand.module.css'

/** One bar for each signal, which shows whether its data arrives. */
export function DataBand() {
  const { data: flow, error } = useQuery(flowQuery())
  const isOld = isStale(flow?.at ?? null, useNow())
  const isOff = flow && flow.agents.off === flow.agents.total
  return (
    <section className={classes.band} aria-label="Data" aria-busy={!flow && !error} data-stale={isOld || undefined}>
      <header>
        <h2>Data</h2>
        <p>
          {!flow
            ? error?.message
            : isOff
              ? 'Unknown, because no agent is asked for its metrics'
              : coverageText(flow.agents)}
          {isOld && flow?.at && (
            <>
              ; the last report arrived <Time at={flow.at} />
            </>
          )}
        </p>
        <Link className="link" to="/flow">
          {isOff ? 'Turn on telemetry' : 'Show flow'}
        </Link>
      </header>
      {flow && flow.agents.reporting > 0 && (
        <ul>
          {SIGNALS.map((signal) => (
            <SignalBar key={signal} flow={flow} signal={signal} isOld={isOld} />
          ))}
        </ul>
      )}
    </section>
  )
}

function SignalBar({ flow, signal, isOld }: { flow: FleetFlow; signal: Signal; isOld: boolean }) {
  const rates = flow.signals[signal]
  const { accepted, sent, unconfirmed, filtered, failed, refused } = rates
  const held = useHeldRollouts() ?? []
  const tone = signalTone(flow, held, signal, isOld)
  const loss = () => {
    if (failed > 0) return <Failed value={failed}> failed</Failed>
    if (blamedFor(held, signal)) return 'rollout paused'
    if (tone === 'bad') return sent ? 'some are stuck' : 'all are stuck'
    if (unconfirmed > 0) return `${rate(unconfirmed)} cannot be judged`
    return refused > 0 ? `${rate(refused)} refused` : hasTraffic(rates) && 'none failed'
  }
  return (
    <li>
      <Link to="/flow" search={{ signal }}>
        <Toned tone={tone}>{capitalize(signal)}</Toned> <strong>{rate(sent || unconfirmed)}</strong>{' '}
        <span className="quiet">{sent || !unconfirmed ? 'delivered' : 'unconfirmed'}</span>
      </Link>
      <RatesBar rates={rates} />
      <p>
        <span>
          {rate(accepted)} accepted{filtered > 0 && `, ${rate(filtered)} filtered`}
        </span>
        <span>{loss()}</span>
      </p>
    </li>
  )
}
