import { expect, it } from 'vitest'
import { balanceOf, flowText, signalTone, worstSignal } from './flow'
import { edge, fleet, rates } from './flow-samples'

it('names the share and the place of a loss, and opens on its signal', () => {
  const flow = fleet({ edges: [edge('edge', 'backend:443', 75, 25)] }, rates({ accepted: 100, sent: 75, failed: 25 }))
  flow.signals.traces = rates({ accepted: 5, sent: 5 })
  expect(flowText(flow)).toBe('25\u00a0% of all log records are lost, between edge and backend:443. Traces arrive.')
  expect(worstSignal((signal) => signalTone(flow, signal))).toBe('logs')
})

it('reports an exporter that still retries, although nothing has failed', () => {
  const flow = fleet({ edges: [{ ...edge('edge', 'backend:443', 0), losing: 2 }] }, rates({ accepted: 100 }))
  expect(flowText(flow)).toBe('Some log records do not arrive, between edge and backend:443.')
})

it('calls neither old figures nor silence fine', () => {
  const flow = fleet({}, rates({ accepted: 1, sent: 1 }))
  expect([signalTone(flow, 'logs'), signalTone(flow, 'logs', true), signalTone(flow, 'traces')]).toEqual([
    'ok',
    'off',
    'off',
  ])
})

it('balances a sum with waiting or copied items, but ignores noise', () => {
  expect([40, 200, 99].map((sent) => balanceOf(rates({ accepted: 100, sent })))).toEqual([
    { undelivered: 60, copied: 0 },
    { undelivered: 0, copied: 100 },
    { undelivered: 0, copied: 0 },
  ])
})
