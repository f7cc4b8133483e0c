import { expect, it } from 'vitest'
import type { Concern, Incident } from '~/api/types'
import { incidentsOf, isChore } from './incidents'

const concern = (code: Concern['code'], incident?: Partial<Incident>) =>
  ({ code, text: code, groups: ['prod'], agents: 1, incident }) as Concern

it('counts neither chores, requests nor the pauses of people as incidents', () => {
  const others = [concern('backup_overdue'), concern('change_request'), concern('rollout_paused')]
  const stopped = concern('rollout_paused', { title: 'stopped' })
  expect(incidentsOf([stopped, ...others]).map(({ title }) => title)).toEqual(['stopped'])
  expect([stopped, ...others].filter(isChore)).toEqual([others[0]])
})
