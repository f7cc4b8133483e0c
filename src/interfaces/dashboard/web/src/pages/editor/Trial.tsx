import { Checkbox, NativeSelect } from '@mantine/core'
import { useQuery } from '@tanstack/react-query'
import { useState } from 'react'
import { groupSamplesQuery, samplesQuery } from '~/api/samples'
import type { File, Group, Sample } from '~/api/types'
import { clock } from '~/domain/figures'
import { ITEMS } from '~/domain/flow'
import { count } from '~/domain/format'
import { looksLikePart, usesOf } from '~/domain/parts'
import { isReadable } from '~/domain/samples'
import { NoReplay } from '~/samples/NoReplay'
import type { Place } from '~/samples/place'
import { ReplayView } from '~/samples/ReplayView'
import { Empty } from '~/ui/Empty'
import { LinkButton } from '~/ui/LinkButton'
import { Loaded } from '~/ui/Loaded'
import classes from './EditorPage.module.css'

interface Props {
  name: string
  files: File[]
  groups: Group[]
}

/** Replays a draft on a sample. It begins with the largest one of a group that uses the configuration. */
export function Trial({ name, files, groups }: Props) {
  const query = useQuery(samplesQuery)
  const [chosen, choose] = useState<string>()
  const [isPart, setPart] = useState(() => looksLikePart(files))
  const users = usesOf(name, groups).map(({ group }) => group.name)
  const samples = query.data?.filter(isReadable).sort((a, b) => b.records - a.records) ?? []
  const sample = samples.find(({ id }) => id === chosen) ?? samples.find((it) => users.includes(it.group)) ?? samples[0]
  const group = groups.find((it) => it.name === sample?.group)
  // A newer sample must not replace the one in view.
  if (sample && sample.id !== chosen) choose(sample.id)
  if (!sample || !group) {
    return <Loaded query={query}>{() => <NoSample group={users[0]} />}</Loaded>
  }
  const isUsed = users.includes(group.name)
  const part = isPart && !isUsed
  return (
    <>
      <div className={classes.trial}>
        <NativeSelect
          size="xs"
          aria-label="Sample"
          data={samples.map((it) => ({
            value: it.id,
            label: `${it.group}: ${count(it.records)} ${ITEMS[it.signal]}, taken ${clock(it.taken_at)}`,
          }))}
          value={sample.id}
          onChange={(event) => choose(event.currentTarget.value)}
        />
        <span className="quiet">Only the pipelines for {sample.signal} are tried.</span>
        {!isUsed && (
          <Checkbox
            label={`As a further part of ${group.name}, not in place of its configuration`}
            checked={isPart}
            onChange={(event) => setPart(event.currentTarget.checked)}
          />
        )}
      </div>
      <Result key={`${sample.id} ${part}`} {...{ name, files, part, sample, group }} />
    </>
  )
}

function Result({
  name,
  files,
  part,
  sample,
  group,
}: Omit<Props, 'groups'> & { part: boolean; sample: Sample; group: Group }) {
  const [place, setPlace] = useState<Place>({})
  const config = { name, part, files: files.map(({ size: _, ...file }) => file) }
  return (
    <Loaded query={useQuery(groupSamplesQuery(group.name))} rows={10}>
      {({ no_replay }) =>
        no_replay ? (
          <NoReplay reason={no_replay} id={sample.id} />
        ) : (
          <ReplayView {...{ sample, group, config, place }} onPlace={setPlace} />
        )
      }
    </Loaded>
  )
}

/** The link opens another tab, because the draft would be lost in this one. */
const NoSample = ({ group }: { group?: string }) => (
  <Empty
    title="There is no sample"
    action={
      group && (
        <LinkButton to="/groups/$name" params={{ name: group }} search={{ tab: 'samples' }} target="_blank">
          Open the samples of {group}
        </LinkButton>
      )
    }
  >
    Take one on the tab Samples of a group. It then shows what this draft does to real records.
  </Empty>
)
