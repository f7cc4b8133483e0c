import { useQuery } from '@tanstack/react-query'
import { Link } from '@tanstack/react-router'
import { flowQuery } from '~/api/flow'
import type { FleetFlow, Group } from '~/api/types'
import { ObserveButton } from '~/changes/ObserveButton'
import { coverageText, hasTraffic, isStale, SIGNALS, FLOW_COST } from '~/domain/flow'
import { capitalize, listed } from '~/domain/format'
import { is, printFilter } from '~/filter/terms'
import { FlowTable } from '~/flow/FlowTable'
import { Empty } from '~/ui/Empty'
import { Loaded } from '~/ui/Loaded'
import { Section } from '~/ui/Section'
import { Time, useNow } from '~/ui/Time'
import classes from './GroupPage.module.css'

/** The data that the members of a group receive, send and lose. */
export function Flow({ group }: { group: Group }) {
  const isOn = group.flow === 'on'
  const query = useQuery({ ...flowQuery({ filter: printFilter([is('group', group.name)]) }), enabled: isOn })
  return (
    <Section
      title="Flow"
      aside={
        isOn && (
          <span className={classes.aside}>
            {query.data && coverageText(query.data.agents)}
            <Link className="link" to="/flow" search={{ focus: group.name }}>
              Show in Flow
            </Link>
          </span>
        )
      }
    >
      {isOn ? (
        <Loaded query={query} rows={3}>
          {(flow) => <Signals name={group.name} flow={flow} />}
        </Loaded>
      ) : (
        <Empty title="Flow is off" action={<ObserveButton subject="flow" group={group} />}>
          With flow, Ampora stops a rollout that loses data. {FLOW_COST}
        </Empty>
      )}
      {group.addresses.length > 0 && (
        <p className={classes.remark}>Other groups reach it at {listed(group.addresses)}.</p>
      )}
    </Section>
  )
}

function Signals({ name, flow }: { name: string; flow: FleetFlow }) {
  const isOld = isStale(flow.at, useNow())
  const signals = flow.groups.find((group) => group.name === name)?.signals ?? flow.signals
  const rows = SIGNALS.filter((signal) => hasTraffic(signals[signal])).map((signal) => ({
    key: signal,
    name: capitalize(signal),
    rates: signals[signal],
    edges: flow.edges.filter((edge) => edge.from === name && edge.signal === signal),
  }))
  return (
    <>
      {rows.length > 0 ? (
        <FlowTable heading="Signal" rows={rows} isOld={isOld} />
      ) : flow.agents.reporting > 0 ? (
        <Empty title="The members report, but receive no data" />
      ) : (
        <Empty title="No member reports its metrics">{capitalize(flow.silent[0]?.text ?? '')}</Empty>
      )}
      {isOld && flow.at && (
        <p className={classes.remark}>
          The last report arrived <Time at={flow.at} />.
        </p>
      )}
    </>
  )
}
