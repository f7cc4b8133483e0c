import { expect, it } from 'vitest'
import { HEIGHT, trendOf, WIDTH } from './trend'

const point = (unhealthy: number, disconnected: number) => ({ at: `${unhealthy}`, healthy: 9, unhealthy, disconnected })

it('finds the worst moment and stays inside the picture', () => {
  const { worst, most, all } = trendOf([point(1, 0), point(30, 20), point(40, 2)])
  expect(worst.at).toBe('30')
  expect(most).toBe(50)
  for (const [, x, y] of all.matchAll(/([\d.]+) ([\d.]+)/g)) {
    expect(Number(x)).toBeLessThanOrEqual(WIDTH)
    expect(Number(y)).toBeLessThanOrEqual(HEIGHT)
  }
})

it('draws a single point and a fleet without trouble', () => {
  expect(trendOf([point(0, 0)]).most).toBe(0)
  expect(trendOf([point(0, 0)]).all).not.toContain('NaN')
})

it('draws one agent in a hundred as a thin band', () => {
  const { scale, unhealthy } = trendOf([{ ...point(1, 0), healthy: 99 }])
  expect(scale).toBe(10)
  expect(unhealthy).toContain(` ${(HEIGHT * 0.9).toFixed(1)}`)
})
