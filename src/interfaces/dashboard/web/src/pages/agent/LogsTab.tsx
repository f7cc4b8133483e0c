import { SegmentedControl, TextInput } from '@mantine/core'
import { useDisclosure } from '@mantine/hooks'
import { IconSearch } from '@tabler/icons-react'
import { useMutation, useQuery } from '@tanstack/react-query'
import { useState } from 'react'
import { agentFlowQuery, agentLogsQuery, streamLogs } from '~/api/flow'
import { useRefresh } from '~/api/refresh'
import { SCOPE } from '~/api/scope'
import type { Agent, LogLine } from '~/api/types'
import { ConfirmDialog } from '~/dialogs/ConfirmDialog'
import { share } from '~/domain/figures'
import { duration, plural } from '~/domain/format'
import { useIsAtLeast } from '~/session/permission'
import { RoleButton } from '~/session/RoleButton'
import { Empty } from '~/ui/Empty'
import { Failure } from '~/ui/Failure'
import { Loaded } from '~/ui/Loaded'
import { useNow } from '~/ui/Time'
import { Toned } from '~/ui/Toned'
import { joined, LEVELS } from './log-lines'
import { LogTable } from './LogTable'
import classes from './LogsTab.module.css'

const STREAM_SECONDS = 900
const STREAM_SECONDS_MAX = 3_600

export function LogsTab({ agent }: { agent: Agent }) {
  const mayRead = useIsAtLeast('operator') && !SCOPE
  const logs = useQuery({ ...agentLogsQuery(agent.instance_uid), enabled: mayRead })
  if (!mayRead) return <Closed agent={agent} title="Only operators of its cluster can read the log of a collector" />
  return (
    <Loaded query={logs}>
      {({ until, items, dropped }) =>
        until ? (
          <Stream uid={agent.instance_uid} until={until} lines={items} dropped={dropped} />
        ) : (
          <Closed agent={agent} title="This agent does not send its log" />
        )
      }
    </Loaded>
  )
}

function useStream(uid: string) {
  const refresh = useRefresh()
  return useMutation({
    mutationFn: (seconds: number) => streamLogs(uid, seconds),
    onSuccess: () => refresh(['logs', uid]),
  })
}

function Closed({ agent, title }: { agent: Agent; title: string }) {
  const stream = useStream(agent.instance_uid)
  const queues = useQuery(agentFlowQuery(agent.instance_uid)).data?.exporters.flatMap(
    ({ queue_share }) => queue_share ?? [],
  )
  const why = !agent.capabilities.includes('ReportsOwnLogs')
    ? 'Turn on reports_own_logs in its supervisor.'
    : agent.state === 'connected'
      ? undefined
      : 'It is not connected.'
  return (
    <>
      {stream.error && <Failure title="The stream has not started" error={stream.error} />}
      <Empty
        title={title}
        action={
          <RoleButton
            needs="operator"
            variant="filled"
            why={why}
            loading={stream.isPending}
            onClick={() => stream.mutate(STREAM_SECONDS)}
          >
            Stream logs for 15 minutes
          </RoleButton>
        }
      >
        Streaming restarts the collector twice: now and at the end. A restart can drop the data in its memory queues.
        {queues?.length ? ` The fullest one is at ${share(Math.max(...queues))} now.` : ''}
      </Empty>
    </>
  )
}

function Stream({ uid, until, lines, dropped }: { uid: string; until: string; lines: LogLine[]; dropped: number }) {
  const [text, setText] = useState('')
  const [level, setLevel] = useState<keyof typeof LEVELS>('All')
  const [isStopping, stop] = useDisclosure(false)
  const stream = useStream(uid)
  const left = Math.max(0, Math.round((Date.parse(until) - useNow()) / 1_000))
  const shown = joined(lines, text, LEVELS[level])
  return (
    <>
      <div className={classes.toolbar}>
        <Toned tone="busy">Streaming, {duration(left)} left</Toned>
        <TextInput
          size="xs"
          aria-label="Filter lines"
          placeholder="Filter lines"
          leftSection={<IconSearch size={15} aria-hidden />}
          value={text}
          onChange={(event) => setText(event.currentTarget.value)}
        />
        <SegmentedControl
          aria-label="Level"
          data={Object.keys(LEVELS)}
          value={level}
          onChange={(next) => setLevel(next as typeof level)}
        />
        <div>
          <RoleButton
            needs="operator"
            why={left + STREAM_SECONDS > STREAM_SECONDS_MAX ? 'A stream has at most an hour left.' : undefined}
            loading={stream.isPending}
            onClick={() => stream.mutate(left + STREAM_SECONDS)}
          >
            Add 15 min
          </RoleButton>
          <RoleButton needs="operator" onClick={stop.open}>
            Stop…
          </RoleButton>
        </div>
      </div>
      {stream.error && <Failure title="The stream was not extended" error={stream.error} />}
      {shown.length ? (
        <LogTable lines={shown} />
      ) : lines.length ? (
        <Empty title="No line matches" />
      ) : (
        <Empty title="No line has arrived yet">The collector sends its log after its restart.</Empty>
      )}
      <p className={classes.remark}>
        The newest line comes first, and equal lines are joined. Ampora keeps them only until the stream ends.
        {dropped > 0 && ` It has dropped ${plural(dropped, 'older line')}.`}
      </p>
      {isStopping && (
        <ConfirmDialog
          title="Stop the stream"
          verb="Stop and restart"
          run={() => streamLogs(uid, 0)}
          onClose={stop.close}
        >
          The collector restarts, and these lines are discarded.
        </ConfirmDialog>
      )}
    </>
  )
}
