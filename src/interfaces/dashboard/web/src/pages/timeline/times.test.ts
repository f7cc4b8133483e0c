import { expect, it } from 'vitest'
import { printTime, thirdAround, timesIn, type Span } from './times'

const at = (time: string) => `2027-01-11T${time}:00Z`
const NOW = Date.parse(at('14:32'))
const printed = ({ from, to }: Span) => [from, to].map((time) => printTime(time).slice(11, 16))

it('the link of an incident shows the time up to now, in the smallest range that has it', () => {
  const { range, chosen, isLive } = timesIn({ since: at('11:00') }, NOW)
  expect([range.key, printed(chosen!), isLive]).toEqual(['6h', ['11:00', '14:32'], true])
})

it('an earlier choice stands in the middle of its hour', () => {
  const { shown, isLive } = timesIn({ since: at('03:02'), until: at('03:22') }, NOW)
  expect([printed(shown), isLive]).toEqual([['02:42', '03:42'], false])
})

it('a choice at the left edge stays live when the next minute begins', () => {
  expect(timesIn({ since: at('13:32'), until: at('13:52'), range: '1h' }, NOW + 1).isLive).toBe(true)
})

it('a text that is no time is ignored', () => {
  expect(timesIn({ since: 'soon', end: '' }, NOW)).toMatchObject({ chosen: undefined, isLive: true })
})

it('a click chooses a third of the range, which stays within it', () => {
  const { shown } = timesIn({}, NOW)
  expect(printed(thirdAround(Date.parse(at('14:00')), shown))).toEqual(['13:50', '14:10'])
  expect(printed(thirdAround(NOW, shown))).toEqual(['14:12', '14:32'])
})
