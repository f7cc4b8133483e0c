import { QueryClient } from '@tanstack/react-query'
import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import { Refresher } from './apply'
import type { LiveEvent } from './protocol'

const event = (kind: string, object = {}): LiveEvent => ({ at: '', kind, object })
let client: QueryClient
let refresher: Refresher

beforeEach(() => {
  vi.useFakeTimers()
  vi.stubGlobal('document', { hidden: false })
  client = new QueryClient()
  refresher = new Refresher(client)
})
afterEach(() => {
  refresher.close()
  vi.useRealTimers()
  vi.unstubAllGlobals()
})

it('changes a row in its place, and refetches its labels', () => {
  const key = ['agents', 'page', {}]
  const rows = ['a', 'b'].map((uid) => ({ instance_uid: uid, name: uid, labels: { env: 'prod', region: 'eu' } }))
  client.setQueryData(key, { items: rows })
  refresher.apply([event('agent.changed', { instance_uid: 'b', name: 'new', labels: {} })])
  refresher.apply([event('agent.changed', { instance_uid: 'elsewhere', labels: {} })])
  const changed = { instance_uid: 'b', name: 'new', labels: { env: 'prod', region: 'eu' } }
  expect(client.getQueryData(key)).toEqual({ items: [rows[0], changed] })
  vi.runOnlyPendingTimers()
  expect(client.getQueryState(key)?.isInvalidated).toBe(true)
})

it('refetches once for many events, and not while a request is pending', async () => {
  const invalidate = vi.spyOn(client, 'invalidateQueries')
  const fetching = vi.spyOn(client, 'isFetching').mockReturnValue(1)
  for (let round = 0; round < 500; round++) refresher.apply([event('group.changed', { name: 'prod' })])
  await vi.advanceTimersByTimeAsync(20_000)
  expect(invalidate).not.toHaveBeenCalled()
  fetching.mockReturnValue(0)
  await vi.advanceTimersByTimeAsync(20_000)
  const keys = invalidate.mock.calls.map(([filters]) => filters?.queryKey?.join(' '))
  expect(keys.toSorted()).toEqual([
    'agents',
    'configurations list',
    'configurations one',
    'groups',
    'policies',
    'samples',
    'secrets',
    'timeline',
  ])
})
