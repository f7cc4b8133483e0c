import { NativeSelect, SegmentedControl, TextInput } from '@mantine/core'
import { useInfiniteQuery, useQuery } from '@tanstack/react-query'
import { getRouteApi } from '@tanstack/react-router'
import { flowQuery } from '~/api/flow'
import { groupsQuery } from '~/api/groups'
import { rolloutsQuery } from '~/api/rollouts'
import { incidentsQuery, listEvents, timelineQuery } from '~/api/timeline'
import type { TimelineEvent } from '~/api/types'
import { CsvButton } from '~/dialogs/CsvButton'
import { hasTraffic, SIGNALS } from '~/domain/flow'
import { capitalize, duration, LOCAL_ZONE, plural } from '~/domain/format'
import { isAboutData } from '~/domain/incidents'
import { is, printFilter } from '~/filter/terms'
import { Events } from '~/timeline/Events'
import { Empty } from '~/ui/Empty'
import { useFieldOfUrl } from '~/ui/field-of-url'
import { LinkButton } from '~/ui/LinkButton'
import { NameSearch } from '~/ui/NameSearch'
import { Page } from '~/ui/Page'
import { selectOf } from '~/ui/select'
import { useNow } from '~/ui/Time'
import { lanesOf } from './lanes'
import { Legend, TimeChart } from './TimeChart'
import { inMinutes, printTime, RANGES, thirdAround, timesIn, type Span } from './times'
import classes from './TimelinePage.module.css'

const route = getRouteApi('/timeline')

const KINDS: Record<string, string> = {
  change: 'Changes',
  rollout: 'Rollouts',
  incident: 'Incidents',
  agent: 'Agents',
  cluster: 'Cluster',
  access: 'Reads and sign-ins',
}

/** A node keeps figures for this long. */
const FLOW_KEPT_MS = 7 * 86_400_000

/** Reads and changes the group, the times and the filters in the URL. */
function useView() {
  const search = route.useSearch()
  const navigate = route.useNavigate()
  const times = timesIn(search, useNow())
  const { range, shown, chosen, isLive } = times
  const change = (next: typeof search) =>
    void navigate({ search: (before) => ({ ...before, ...next }), replace: true, resetScroll: false })
  const choose = (span?: Span) => {
    const { from, to } = span ? inMinutes(span) : {}
    const [since, until] = [from, to].map((time) => (time ? printTime(time) : undefined))
    change({ since, until, range: range.key, end: isLive ? undefined : printTime(shown.to) })
  }
  const whole = { group: search.group, since: printTime(shown.from), until: isLive ? undefined : printTime(shown.to) }
  const part = chosen && { since: printTime(chosen.from), until: search.until && new Date(chosen.to).toISOString() }
  return {
    ...times,
    search,
    change,
    choose,
    whole,
    filter: { ...whole, ...part, kind: search.kind, text: search.text },
  }
}

const recordOf = ({ at, kind, action, group, text, actor, comment }: TimelineEvent) => ({
  Time: at,
  Kind: kind,
  Action: action,
  Group: group,
  Event: text,
  By: actor,
  Comment: comment,
})

export function TimelinePage() {
  const { search, range, chosen, isLive, filter, change, choose } = useView()
  const events = useInfiniteQuery(timelineQuery(filter))
  const found = events.data?.length
  const heading = found === undefined ? 'Events' : `${events.hasNextPage ? 'More than ' : ''}${plural(found, 'event')}`
  const period = chosen
    ? `these ${duration((chosen.to - chosen.from) / 1_000)}`
    : `${isLive ? 'the last' : 'the shown'} ${range.words}`
  return (
    <Page
      title="Timeline"
      actions={
        <>
          <Controls />
          <CsvButton
            name="timeline"
            isEmpty={!found}
            list={(next) => listEvents({ ...filter, ...next })}
            record={recordOf}
          />
        </>
      }
    >
      <Course />
      <section className={classes.events}>
        <header className={classes.heading}>
          <h2>
            {heading} in {period}
          </h2>
          {chosen && (
            <button type="button" className="link" onClick={() => choose(undefined)}>
              Show the whole {range.words}
            </button>
          )}
          <Kinds events={events.hasNextPage ? undefined : events.data} onChange={(kind) => change({ kind })} />
          <NameSearch
            isInline
            label="Search the timeline"
            placeholder="Person, name or text"
            text={search.text ?? ''}
          />
        </header>
        <Events
          query={events}
          empty={
            <Empty
              title="Nothing matches in this time"
              action={
                <LinkButton to="/timeline" search={{ group: search.group, range: '7d' }}>
                  Show the last 7 days
                </LinkButton>
              }
            >
              Changes, rollouts and incidents appear here.
            </Empty>
          }
        />
      </section>
    </Page>
  )
}

/** Chooses the group, the range, and a time to go to. */
function Controls() {
  const { search, range, shown, isLive, change } = useView()
  const groups = useQuery(groupsQuery())
    .data?.map(({ name }) => name)
    .sort()
  const at = isLive ? shown.to - 1 : (shown.from + shown.to) / 2
  const input = useFieldOfUrl(printTime(at - new Date(at).getTimezoneOffset() * 60_000).slice(0, 16))
  const goTo = (time: number) => {
    const { from, to } = thirdAround(time, { from: time - range.length / 2, to: time + range.length / 2 })
    change({ since: printTime(from), until: printTime(to), range: range.key, end: undefined })
  }
  return (
    <>
      <NativeSelect
        aria-label="Group"
        maw={200}
        {...selectOf(search.group ?? '', 'All groups', groups)}
        onChange={(event) => change({ group: event.currentTarget.value || undefined })}
      />
      <SegmentedControl
        aria-label="Range"
        value={range.key}
        data={RANGES.map(({ key, label }) => ({ value: key, label }))}
        onChange={(key) => change({ range: key, end: undefined })}
      />
      <div className={classes.time}>
        <TextInput
          ref={input}
          size="xs"
          type="datetime-local"
          aria-label="Go to a time"
          onChange={({ currentTarget: { value } }) => Date.parse(value) > 0 && goTo(Date.parse(value))}
        />
        <span className="quiet">{LOCAL_ZONE}</span>
      </div>
      {!isLive && (
        <LinkButton to="/timeline" search={{ group: search.group, range: range.key }}>
          Now
        </LinkButton>
      )}
    </>
  )
}

/** The chart, with the data of the whole range. */
function Course() {
  const { search, range, shown, chosen, isLive, whole, change, choose } = useView()
  const { group } = search
  const span = isLive ? { since: range.key } : { since: whole.since, until: whole.until }
  const isKept = isLive || shown.from > Date.now() - FLOW_KEPT_MS
  const flow = useQuery({
    ...flowQuery({ filter: group && printFilter([is('group', group)]), ...span }),
    enabled: isKept,
  })
  const incidents = useQuery(incidentsQuery(group)).data ?? []
  const rollouts = useInfiniteQuery(rolloutsQuery({ group })).data ?? []
  const changes = useInfiniteQuery(timelineQuery({ ...whole, kind: 'change' }, 500)).data ?? []
  const series = isKept ? flow.data?.series : undefined
  const flowing = SIGNALS.findLast((one) => series?.points.some(({ signals }) => hasTraffic(signals[one])))
  const signal =
    SIGNALS.find((one) => one === search.signal) ?? incidents.find(isAboutData)?.signals[0] ?? flowing ?? 'logs'
  return (
    <section aria-busy={isKept && flow.isPending}>
      <header className={classes.heading}>
        <h2>Delivered</h2>
        <SegmentedControl
          aria-label="Signal"
          value={signal}
          data={SIGNALS.map((value) => ({ value, label: capitalize(value) }))}
          onChange={(next) => change({ signal: next })}
        />
        <Legend />
        <p className={classes.hint} data-error={flow.isError || undefined}>
          {flow.error?.message ?? 'Click or drag in the chart to narrow the time'}
        </p>
      </header>
      <TimeChart
        {...{ shown, chosen, series, signal }}
        lanes={lanesOf(shown, incidents, rollouts, changes)}
        onChoose={choose}
      />
    </section>
  )
}

/** Switches the kinds of events. They are counted if all events are loaded. */
function Kinds({ events, onChange }: { events?: TimelineEvent[]; onChange: (kind?: string) => void }) {
  const shown = route.useSearch().kind?.split(',') ?? Object.keys(KINDS).filter((kind) => kind !== 'access')
  const toggle = (kind: string) => (shown.includes(kind) ? shown.filter((one) => one !== kind) : [...shown, kind])
  return (
    <div className={classes.kinds} role="group" aria-label="Kinds">
      {Object.entries(KINDS).map(([kind, label]) => (
        <button
          key={kind}
          type="button"
          aria-pressed={shown.includes(kind)}
          onClick={() => onChange(toggle(kind).join() || undefined)}
        >
          {label} <small>{events?.filter((event) => event.kind === kind).length || ''}</small>
        </button>
      ))}
    </div>
  )
}
