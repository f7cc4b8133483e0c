import { expect, it } from 'vitest'
import { evidence, paused, version } from '~/domain/flow-samples'
import { markersOf } from '~/flow/markers'
import { changeBefore, withApplied, type StatusEvent } from './version-changes'

const at = (minute: number) => new Date(minute * 60_000).toJSON()
const latest = { at: at(9), group: 'dev', rollout: '7', from: version(1), to: version(2) }

it('connects a loss only with a change shortly before it', () => {
  expect([8, 11, 13].map((minute) => changeBefore([latest], at(minute)))).toEqual([undefined, latest, undefined])
})

it('marks an earlier attempt and its rollback, and the latest change once', () => {
  const event = (minute: number, number: number, status = 'applied') =>
    ({ at: at(minute), kind: 'config_status', body: { status, hash: version(number).hash } }) as StatusEvent
  const events = [event(10, 2), event(7, 2, 'failed'), event(6, 1), event(5, 1), event(2, 2), event(1, 1)]
  const markers = withApplied([latest], events, [paused(evidence('losing'))])
  expect(markersOf({ step_seconds: 60, points: [], markers })).toEqual([
    { at: at(2), label: 'dev edge@2' },
    { at: at(5), label: 'dev edge@1' },
    { at: at(9), label: 'dev edge@2' },
  ])
})
