import { expect, it } from 'vitest'
import { type HistoryEvent, timeline } from './history'

const status = (status: string) => ({
  kind: 'config_status',
  body: { status, hash: 'abc', error: '' },
  version: { name: 'edge', version: 3 },
})
const health = (body: object) => ({ kind: 'health', body: { healthy: true, last_error: '', status: '', ...body } })
const started = health({ startup_ms: 1_200 })

/** Returns the rows for events, both from the oldest to the newest. */
function rows(...events: object[]) {
  const items = events.map((event, seq) => ({ at: '', node: 1, stream: 's', seq, ...event }) as HistoryEvent)
  const views = timeline(items.toReversed())
  return views.map(({ text }) => text).toReversed()
}

it('a normal change is one row', () => {
  const effective = { kind: 'effective_config', body: {} }
  expect(rows(status('applying'), effective, started, status('applied'))).toEqual(['Applied edge@3, restarted in 1 s'])
  expect(rows(status('applying'), status('applied'))).toEqual(['Applied edge@3'])
})

it('a change is one row if the collector reports its status after its start', () => {
  const events = [status('applying'), started, health({ status: 'StatusOK' }), status('applied')]
  expect(rows(...events)).toEqual(['Applied edge@3, restarted in 1 s'])
})

it('a version that is not known any more is named by its hash', () => {
  expect(rows({ ...status('applied'), version: undefined })).toEqual(['Applied configuration abc'])
})

it('any other change keeps its rows', () => {
  expect(rows(status('applying'), started)).toEqual(['Started applying edge@3', 'Started in 1 s'])
  expect(rows(status('applying'), health({ healthy: false }), started, status('applied'))).toEqual([
    'Started applying edge@3',
    'Unhealthy',
    'Started in 1 s',
    'Applied edge@3',
  ])
})

it('hides only the bad health that an orderly shutdown causes', () => {
  const stopping = ['Supervisor is shutdown', '', 'no space'].map((last_error) => ({
    kind: 'health',
    body: { healthy: false, status: 'StatusStopping', last_error },
  }))
  const details = (reason: string) =>
    timeline([{ kind: 'disconnected', body: { reason } }, ...stopping] as HistoryEvent[]).map((row) => row.detail)
  expect(details('goodbye')).toEqual(['The agent shut down.', 'no space'])
  expect(details('lost')).toHaveLength(4)
})
