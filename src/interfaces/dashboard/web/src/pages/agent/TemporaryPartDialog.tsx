import { NativeSelect } from '@mantine/core'
import { useMutation, useQuery } from '@tanstack/react-query'
import { useState } from 'react'
import { configurationsQuery, createConfiguration } from '~/api/configurations'
import { groupQuery, putGroup } from '~/api/groups'
import { useRefresh } from '~/api/refresh'
import { ChangeDialog } from '~/changes/ChangeDialog'
import { exactDuration } from '~/domain/format'
import { endAfter, hostSelector, LIFETIMES, withTemporary } from '~/domain/parts'
import { ActionButton } from '~/ui/ActionButton'
import dialog from '~/ui/Dialog.module.css'
import { Failure } from '~/ui/Failure'
import { Note } from '~/ui/Note'

/** Names the part that `ampora agents debug` also uses. Each team has its own. */
const debugLogsOf = (team?: string) => (team ? `debug-logs.${team}` : 'debug-logs')
const DEBUG_FILE = {
  name: '',
  content_type: 'text/yaml',
  body: 'service:\n  telemetry:\n    logs:\n      level: debug\n',
}

const DEFAULT_SECONDS = 1_800

/** Gives the members of a group that have one name a part for some time. */
export function TemporaryPartDialog({ host, group, onClose }: { host: string; group: string; onClose: () => void }) {
  const { data: current, error } = useQuery(groupQuery(group))
  const debugLogs = debugLogsOf(current?.team)
  const [chosen, setName] = useState<string>()
  const name = chosen ?? debugLogs
  const [seconds, setSeconds] = useState(DEFAULT_SECONDS)
  const [openedAt] = useState(Date.now)
  const names = useQuery(configurationsQuery()).data?.map((one) => one.name) ?? []
  const found = useQuery(configurationsQuery(name))
  const version = found.data?.find((one) => one.name === name)?.newest
  const isMissing = name === debugLogs && found.isSuccess && !found.isPlaceholderData && !version
  const part = { name, version, selector: hostSelector(host), override: true, until: endAfter(seconds, openedAt) }
  const change = () => {
    if (isMissing) return `Create ${debugLogs}, or choose another part.`
    if (!current || !version) return (error ?? found.error)?.message ?? 'Loading…'
    return putGroup(current, { parts: withTemporary(current.parts, part) }, current.resource_version)
  }
  return (
    <ChangeDialog
      title={`Add a part to ${host}`}
      verb={`Add for ${exactDuration(seconds)}`}
      change={change()}
      onClose={onClose}
    >
      <p>
        Only this host gets the part, whose values override those of {group}. The part ends by itself. Its start and its
        end each restart the collector.
      </p>
      <div className={dialog.row}>
        <NativeSelect
          size="xs"
          label="Part"
          value={name}
          data={[...new Set([debugLogs, ...names])].filter((one) => one !== current?.configuration?.name)}
          onChange={(event) => setName(event.currentTarget.value)}
        />
        <NativeSelect
          size="xs"
          label="For"
          value={seconds}
          data={LIFETIMES.map((one) => ({ value: String(one), label: exactDuration(one) }))}
          onChange={(event) => setSeconds(Number(event.currentTarget.value))}
        />
      </div>
      {isMissing && current && <CreateDebugLogs team={current.team} />}
    </ChangeDialog>
  )
}

/** A dry run needs the configuration, so the first use creates it in a step of its own. */
function CreateDebugLogs({ team }: { team?: string }) {
  const debugLogs = debugLogsOf(team)
  const refresh = useRefresh()
  const create = useMutation({
    mutationFn: () => createConfiguration(debugLogs, [DEBUG_FILE], 'Switch on debug logs', team),
    onSettled: () => refresh(['configurations']),
  })
  const button = (
    <ActionButton loading={create.isPending} onClick={() => create.mutate()}>
      Create {debugLogs}
    </ActionButton>
  )
  if (create.error) return <Failure title="Nothing was created" error={create.error} actions={button} />
  return (
    <Note tone="next" title={`${debugLogs} does not exist yet`} actions={button}>
      It sets the level of the collector’s own log to <code>debug</code>.
    </Note>
  )
}
