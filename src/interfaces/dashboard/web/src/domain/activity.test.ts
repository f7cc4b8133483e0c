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
  it('names the agent', () => {
    const text = (action: string) => activityView(entry({ action, agent_name: 'web-1' })).text
    expect(text('agent.stream_logs')).toBe('switched the log stream of web-1')
    expect(text('dispatch.create')).toBe('sent a dispatch to web-1')
  })

  it('says more to those who see what was before and after', () => {
    expect(activityView(entry({})).text).toBe('changed group prod')
    expect(activityView(entry({ before: runs(1), after: runs(2) })).text).toBe('assigned edge@2 to prod')
    expect(activityView(entry({ before: {}, after: { plan: {} } })).text).toBe('changed the rollout plan of prod')
    const temporary = entry({ before: {}, after: { temporary_parts: [{}] } })
    expect(activityView(temporary).text).toBe('changed the temporary parts of prod')
    expect(activityView(entry({ before: null, after: runs(2) })).text).toBe('created group prod')
  })

  it('names the versions whose files can be compared, and leaves hashes out', () => {
    const change = { from: { name: 'edge', version: 1 }, to: { name: 'edge', version: 2 } }
    expect(versionsChanged(entry({ before: runs(1), after: runs(2) }))).toMatchObject(change)
    expect(versionsChanged(entry({ action: 'version.create', target: 'edge@2' }))).toEqual(change)
    expect(versionsChanged(entry({ before: runs(1), after: runs(1) }))).toBeUndefined()
    expect(stateText({ a: { hash: 'f', b: [1] }, revision: 7, c: null })).toBe('a.b.0: 1\n')
    const quarantine = entry({ actor: null, action: 'group.quarantined', before: runs(2) })
    expect(activityView(quarantine).text).toBe('edge@2 was quarantined in prod')
  })

  it('has no actor where the cluster acted', () => {
    expect(activityView(entry({ actor: null, action: 'node.down', target: 'n3' }))).toMatchObject({
      actor: '',
      tone: 'bad',
    })
  })

  it('can be of a kind that is not known here', () => {
    expect(activityView(entry({ action: 'region.add_peer', target: 'us-1' })).text).toBe('region add peer us-1')
  })
})

it('puts commands in a row together, and nothing else', () => {
  const sent = { action: 'dispatch.create' }
  const rows = rowsOf([entry(sent), entry(sent), entry({ ...sent, actor: 'otto' }), entry({}), entry({})])
  expect(rows.map((row) => row.length)).toEqual([2, 1, 1, 1])
})
