import { expect, it } from 'vitest'
import { signals } from '~/domain/flow-samples'
import { ticksOf, timesOf, untilNow, valuesOf } from './series'

const seriesAt = (...minutes: number[]) => ({
  step_seconds: 60,
  markers: [],
  points: minutes.map((minute) => ({
    at: new Date(minute * 60_000).toJSON(),
    signals: signals({}),
    memory_bytes: minute,
    cpu_cores: null,
  })),
})

it('aligns series, and leaves a gap for a missing minute', () => {
  const [one, other] = [seriesAt(1, 3), seriesAt(4)]
  const times = timesOf(one, other)
  expect(times).toEqual([120, 180, 240, 300])
  expect(valuesOf(one, times, (point) => point.memory_bytes)).toEqual([1, null, 3, null])
  expect(timesOf(seriesAt())).toEqual([])
})

it('draws no point in the future, and keeps the order under a slow clock', () => {
  const last = (now: number) => untilNow([120, 180], now * 1_000)[1]
  expect([last(150), last(500), last(0)]).toEqual([150, 180, 121])
})

it('starts every axis at zero, with round marks', () => {
  expect(ticksOf(11_400)).toEqual([0, 5_000, 10_000, 15_000])
  expect(ticksOf(1.04)).toEqual([0, 0.5, 1])
  expect(ticksOf(0)).toEqual([0, 0.5, 1])
  expect(ticksOf(1.3 * 2 ** 30, 2)).toEqual([0, 2 ** 29, 2 ** 30, 3 * 2 ** 29])
})
