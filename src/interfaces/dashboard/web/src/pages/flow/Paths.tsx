import { Button } from '@mantine/core'
import { useElementSize } from '@mantine/hooks'
import { useMemo } from 'react'
import type { FleetFlow, Signal } from '~/api/types'
import { ITEMS } from '~/domain/flow'
import { FlowTable } from '~/flow/FlowTable'
import { ClusterLink } from '~/regions/ClusterLink'
import { useCanOpenGroup } from '~/session/team'
import { Empty } from '~/ui/Empty'
import { Destinations } from './Destinations'
import { Diagram } from './Diagram'
import { graphOf, pathThrough } from './graph'
import { leastWidth } from './layout'
import { useView } from './view'
import classes from './FlowPage.module.css'

/** The diagram shrinks to this share of its size. A table replaces it in a narrower window. */
const SMALLEST = 0.8

/** The groups and destinations of a signal, or those on the path that has the focus. */
export function Paths({ flow, signal, isOld }: { flow: FleetFlow; signal: Signal; isOld: boolean }) {
  const { focus, change } = useView()
  const { ref, width } = useElementSize()
  const graph = useMemo(() => {
    const whole = graphOf(flow, signal)
    return focus
      ? pathThrough(
          whole,
          whole.rows.filter(({ name }) => name === focus).map(({ id }) => id),
        )
      : whole
  }, [flow, signal, focus])
  const canOpenGroup = useCanOpenGroup()
  const isOnPath = ({ name, region }: { name: string; region?: string }) =>
    graph.rows.some((row) => row.name === name && (row.region ?? region) === region)
  const groups = flow.groups.filter(isOnPath).map(({ name, region, signals }) => ({
    key: `${region} ${name}`,
    name: !canOpenGroup(name) ? (
      name
    ) : (
      <ClusterLink region={region} to="/groups/$name" params={{ name }}>
        {name}
      </ClusterLink>
    ),
    rates: signals[signal],
    edges: flow.edges.filter((edge) => edge.signal === signal && edge.from === name && edge.region === region),
  }))
  const hosts = flow.destinations.filter((host) => host.signal === signal && (!focus || isOnPath(host)))
  return (
    <div className={classes.stack}>
      <div ref={ref} aria-busy={!width}>
        {focus && !graph.rows.length ? (
          <Empty
            title={`No ${ITEMS[signal]} pass through ${focus}`}
            action={
              <Button mt={10} onClick={() => change({ focus: undefined })}>
                Show all paths
              </Button>
            }
          />
        ) : width >= leastWidth(graph) * SMALLEST ? (
          <Diagram
            graph={graph}
            width={Math.max(width, leastWidth(graph))}
            items={ITEMS[signal]}
            focus={focus}
            onFocus={(name) => change({ focus: name })}
          />
        ) : (
          width > 0 && <FlowTable heading="Group" rows={groups} isOld={isOld} />
        )}
      </div>
      {hosts.length > 0 && <Destinations flow={flow} hosts={hosts} items={ITEMS[signal]} isOld={isOld} />}
    </div>
  )
}
