import { describe, expect, it } from 'vitest'
import type { Activity } from '~/api/types'
import { activityView, rowsOf, stateText, versionsChanged } from './activity'

const entry = (part: Partial<Activity>): Activity => ({
  id: '1',
  at: '',
  message: null,
  actor: 'ada',
  action: 'group.put',
  target: 'prod',
  ...part,
})
const runs = (version: number) => ({ assignment: { next: { configuration: 'edge', version } } })

describe('an entry of the activity', () => {
  it('has the words of the node', () => {
    const view = activityView(entry({ sentence: 'created group prod' }))
    expect(view).toEqual({ actor: 'ada', text: 'created group prod', tone: 'off' })
  })

  it('names the versions whose files can be compared, and leaves hashes out', () => {
    const change = { from: { name: 'edge', version: 1 }, to: { name: 'edge', version: 2 } }
    expect(versionsChanged(entry({ before: runs(1), after: runs(2) }))).toMatchObject(change)
    expect(versionsChanged(entry({ action: 'version.create', target: 'edge@2' }))).toEqual(change)
    expect(versionsChanged(entry({ before: runs(1), after: runs(1) }))).toBeUndefined()
    expect(stateText({ a: { hash: 'f', b: [1] }, revision: 7, c: null })).toBe('a.b.0: 1\n')
  })

  it('has no actor where the cluster acted', () => {
    expect(activityView(entry({ actor: null, action: 'node.down', target: 'n3' }))).toMatchObject({
      actor: '',
      tone: 'bad',
    })
  })

  it('spells out the action if the node sends no sentence', () => {
    expect(activityView(entry({ action: 'region.add_peer', target: 'us-1' })).text).toBe('region add peer us-1')
  })
})

it('puts commands in a row together, and nothing else', () => {
  const sent = { action: 'dispatch.create' }
  const rows = rowsOf([entry(sent), entry(sent), entry({ ...sent, actor: 'otto' }), entry({}), entry({})])
  expect(rows.map((row) => row.length)).toEqual([2, 1, 1, 1])
})
