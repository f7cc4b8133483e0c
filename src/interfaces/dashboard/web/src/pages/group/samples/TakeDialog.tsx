import { Button, NativeSelect } from '@mantine/core'
import { useMutation, useQuery } from '@tanstack/react-query'
import { useState } from 'react'
import { useRefresh } from '~/api/refresh'
import { samplePreviewQuery, takeSample } from '~/api/samples'
import type { Group, Sample, Signal } from '~/api/types'
import { ITEMS, SIGNALS } from '~/domain/flow'
import { capitalize, count, exactDuration, listed, sentence } from '~/domain/format'
import { ActionButton } from '~/ui/ActionButton'
import { Dialog } from '~/ui/Dialog'
import dialog from '~/ui/Dialog.module.css'
import { Failure } from '~/ui/Failure'
import { Note } from '~/ui/Note'

interface Props {
  group: Group
  onTaken: (id: string) => Promise<void>
  onClose: () => void
}

const RECORDS = [200, 2_000, 20_000]
const SECONDS = [10, 60, 300]

const planText = ({ signal, agents, cost }: Sample) =>
  `Ampora copies ${ITEMS[signal]} from ${listed(agents.map(({ name }) => name))}, and keeps them in the memory of ` +
  `one node for an hour.${cost ? '' : ' No collector restarts.'}`

/** Shows the agents and the cost of a sample, and takes it. */
export function TakeDialog({ group: { name }, onTaken, onClose }: Props) {
  const [request, setRequest] = useState<{ signal?: Signal; records: number; seconds: number }>({
    records: 2_000,
    seconds: 60,
  })
  const { data: preview, error } = useQuery(samplePreviewQuery(name, request))
  const refresh = useRefresh()
  const take = useMutation({
    // The request names the agents, so that it restarts no others than those that were shown.
    mutationFn: ({ agents, cost }: Sample) =>
      takeSample(name, { ...request, agents: agents.map((it) => it.instance_uid), allow_restarts: Boolean(cost) }),
    onSuccess: async ({ id }) => {
      await refresh(['samples'])
      await onTaken(id)
      onClose()
    },
  })
  const limit = (key: 'records' | 'seconds', values: number[], format: (value: number) => string) => ({
    data: values.map((value) => ({ value: String(value), label: format(value) })),
    value: request[key],
    onChange: (event: { currentTarget: HTMLSelectElement }) =>
      setRequest({ ...request, [key]: Number(event.currentTarget.value) }),
  })
  return (
    <Dialog title={`Take a sample of ${name}`} size={560} onClose={onClose}>
      <div className={dialog.dialog}>
        <div className={dialog.row}>
          <NativeSelect
            label="Signal"
            data={SIGNALS.map((value) => ({ value, label: capitalize(value) }))}
            value={request.signal ?? preview?.signal ?? 'logs'}
            onChange={(event) => setRequest({ ...request, signal: event.currentTarget.value as Signal })}
          />
          <NativeSelect label="Most records" {...limit('records', RECORDS, count)} />
          <NativeSelect label="Longest time" {...limit('seconds', SECONDS, exactDuration)} />
        </div>
        {error ? (
          <Failure title="No sample can be taken" error={error} />
        ) : (
          <p role="status" aria-busy={!preview}>
            {preview ? planText(preview) : 'Choosing the agents…'}
          </p>
        )}
        {preview?.cost && (
          <Note tone="warn" title="This sample restarts collectors">
            {sentence(preview.cost)}
          </Note>
        )}
        {take.error && <Failure title="No sample was taken" error={take.error} />}
        <div className={dialog.buttons}>
          <Button onClick={onClose}>Cancel</Button>
          <ActionButton
            variant="filled"
            why={preview ? undefined : (error?.message ?? 'The agents are being chosen.')}
            loading={take.isPending}
            onClick={() => preview && take.mutate(preview)}
          >
            {preview?.cost ? 'Restart and take sample' : 'Take sample'}
          </ActionButton>
        </div>
      </div>
    </Dialog>
  )
}
