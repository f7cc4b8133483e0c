import { Button, NativeSelect, SegmentedControl } from '@mantine/core'
import { useQueries } from '@tanstack/react-query'
import { configurationQuery } from '~/api/configurations'
import type { Group, GroupSamples, Sample } from '~/api/types'
import { ObserveButton } from '~/changes/ObserveButton'
import { clock } from '~/domain/figures'
import { ITEMS } from '~/domain/flow'
import { count, listed, sentence } from '~/domain/format'
import { parseSource } from '~/domain/parts'
import { isReadable, otherVersions, SAMPLES_COST } from '~/domain/samples'
import { NoReplay } from '~/samples/NoReplay'
import type { Place } from '~/samples/place'
import { ReplayView } from '~/samples/ReplayView'
import { TappedPoints } from '~/samples/Tapped'
import { useIsAtLeast } from '~/session/permission'
import { Empty } from '~/ui/Empty'
import { FleetBar } from '~/ui/FleetBar'
import { Loaded } from '~/ui/Loaded'
import { Clock } from '~/ui/Time'
import { Savings } from './Savings'
import { useView } from './view'
import classes from './SamplesTab.module.css'

/** Real records of a group, and what its processors do to them. */
export function SamplesTab({ group }: { group: Group }) {
  const { query, sample, isMissing, go } = useView(group)
  return (
    <Loaded query={query} rows={10}>
      {(found) =>
        sample ? (
          <Shown key={sample.id} group={group} sample={sample} found={found} />
        ) : isMissing && found.items.length ? (
          <Empty title="This sample no longer exists" action={<Button onClick={() => go({})}>Show the newest</Button>}>
            A group keeps its last four samples for an hour.
          </Empty>
        ) : (
          <NoSample group={group} found={found} />
        )
      }
    </Loaded>
  )
}

function NoSample({ group, found: { taps, no_taps } }: { group: Group; found: GroupSamples }) {
  if (group.samples !== 'on') {
    return (
      <Empty title="Samples are off" action={<ObserveButton subject="samples" group={group} />}>
        A sample shows what each processor does to real records, and what a new version would do. {SAMPLES_COST}
      </Empty>
    )
  }
  return no_taps ? (
    <Empty title="No agent has a standing tap">
      {sentence(no_taps.replaceAll('`', ''))} A sample then needs temporary taps, which restart their collectors twice.
    </Empty>
  ) : (
    <Empty title="The group has no sample">
      The taps are on {listed(taps.map(({ name, installed }) => (installed ? name : `${name} (not confirmed yet)`)))}. A
      sample restarts no collector, and is deleted after an hour.
    </Empty>
  )
}

function Shown({ group, sample, found }: { group: Group; sample: Sample; found: GroupSamples }) {
  const { compare, place, go } = useView(group)
  const canRead = useIsAtLeast('operator')
  const canReplay = canRead && isReadable(sample) && !found.no_replay
  const view = { sample, place, onPlace: (next: Place) => go({ sample: sample.id, compare, ...next }) }
  return (
    <>
      <div className={classes.choices}>
        {canReplay && <Comparison group={group} sample={sample} />}
        {found.items.length > 1 && (
          <NativeSelect
            size="xs"
            ml="auto"
            aria-label="Sample"
            data={found.items.map(({ id, signal, taken_at }) => ({
              value: id,
              label: `Sample of ${signal}, ${clock(taken_at, 'medium')}`,
            }))}
            value={sample.id}
            onChange={(event) => go({ sample: event.currentTarget.value, compare })}
          />
        )}
      </div>
      {canReplay ? (
        <>
          <ReplayView key={compare} group={group} config={compare ? parseSource(compare) : undefined} {...view} />
          <Savings group={group} sample={sample} />
        </>
      ) : !isReadable(sample) ? (
        <Unreadable sample={sample} />
      ) : canRead ? (
        <>
          <NoReplay reason={found.no_replay!} id={sample.id} />
          <TappedPoints {...view} />
        </>
      ) : (
        <TappedPoints {...view}>
          <Empty title="A viewer sees only counts">Reading and replaying records needs the role operator.</Empty>
        </TappedPoints>
      )}
    </>
  )
}

/** Switches between the steps of what the group runs, and the comparison with another version. */
function Comparison({ group, sample }: { group: Group; sample: Sample }) {
  const { compare, go } = useView(group)
  const running = group.settled ?? group.configuration
  const sources = running ? [running, ...(running.parts ?? []).map(parseSource)] : []
  const stored = useQueries({ queries: sources.map(({ name }) => configurationQuery(name)) })
  const others = otherVersions(
    sources.map(({ name, version }, index) => ({
      name,
      version,
      stored: stored[index]?.data?.versions.map((one) => one.version) ?? [],
    })),
  )
  const offered = compare ?? others[0]
  const choose = (version: string) => go({ sample: sample.id, compare: version || undefined })
  return (
    offered && (
      <>
        <SegmentedControl
          aria-label="View"
          value={compare ?? ''}
          data={[
            { value: '', label: 'Step by step' },
            { value: offered, label: `Compare with ${offered}` },
          ]}
          onChange={choose}
        />
        {compare && others.length > 1 && (
          <NativeSelect
            size="xs"
            aria-label="Version to compare with"
            data={[...new Set([...others, compare])]}
            value={compare}
            onChange={(event) => choose(event.currentTarget.value)}
          />
        )}
      </>
    )
  )
}

function Unreadable({ sample: { state, signal, agents, records, wanted, closes_at } }: { sample: Sample }) {
  if (state === 'lost') {
    return (
      <Empty title="The records of this sample are lost">
        The node that had them in its memory has restarted, or does not answer. Take a new sample.
      </Empty>
    )
  }
  if (state !== 'open') {
    return (
      <Empty title="The sample has no records">
        No {ITEMS[signal]} arrived from {listed(agents.map(({ name }) => name))} while the taps were open.
      </Empty>
    )
  }
  const awaited = agents.filter(({ installed }) => !installed).map(({ name }) => name)
  return (
    <div className={classes.progress}>
      <p role="status">
        <strong>{count(records)}</strong> of {count(wanted)} {ITEMS[signal]} have arrived
      </p>
      <FleetBar size="l" whole={wanted} shares={[{ label: 'Records', tone: 'busy', count: records }]} />
      <p className="quiet">
        {awaited.length > 0 && `The tap is not confirmed yet on ${listed(awaited)}. `}
        The taps close by <Clock at={closes_at} />.
      </p>
    </div>
  )
}
