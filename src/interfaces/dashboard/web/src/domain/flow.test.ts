import { expect, it } from 'vitest'
import type { Incident } from '~/api/types'
import { balanceOf, flowText, signalTone, worstSignal } from './flow'
import { edge, evidence, fleet, group, paused, rates } from './flow-samples'

it('names the share and the place of a loss, and opens on its signal', () => {
  const flow = fleet({ edges: [edge('edge', 'backend:443', 75, 25)] }, rates({ accepted: 100, sent: 75, failed: 25 }))
  flow.signals.traces = rates({ accepted: 5, sent: 5 })
  expect(flowText(flow, [])).toBe('25\u00a0% of all log records are lost, between edge and backend:443. Traces arrive.')
  expect(worstSignal((signal) => signalTone(flow, [], signal))).toBe('logs')
})

it('reports an exporter that still retries, although nothing has failed', () => {
  const flow = fleet({ edges: [{ ...edge('edge', 'backend:443', 50), losing: 2 }] }, rates({ accepted: 100, sent: 50 }))
  expect(flowText(flow, [])).toBe('Some log records do not arrive, between edge and backend:443.')
})

it('calls unconfirmed items neither delivered nor lost', () => {
  const flow = fleet({}, rates({ accepted: 100, unconfirmed: 100 }))
  expect(flowText(flow, [])).toBe('Whether log records arrive cannot be judged.')
  expect([signalTone(flow, [], 'logs'), balanceOf(flow.signals.logs).undelivered]).toEqual(['off', 0])
})

it('calls neither old figures nor silence fine', () => {
  const flow = fleet({}, rates({ accepted: 1, sent: 1 }))
  expect([signalTone(flow, [], 'logs'), signalTone(flow, [], 'logs', true), signalTone(flow, [], 'traces')]).toEqual([
    'ok',
    'off',
    'off',
  ])
})

it('balances a sum with waiting or copied items, but ignores noise', () => {
  expect([40, 200, 99].map((sent) => balanceOf(rates({ accepted: 100, sent })))).toEqual([
    { undelivered: 60, surplus: 0 },
    { undelivered: 0, surplus: 100 },
    { undelivered: 0, surplus: 0 },
  ])
})

it('calls an outage total, whether its items wait or fail, and a share of failures a lower bound', () => {
  const text = (sent: number, failed: number) =>
    flowText(
      fleet({ edges: [{ ...edge('edge', 'b:1', sent, failed), losing: 2 }] }, rates({ accepted: 100, sent, failed })),
      [],
    )
  for (const failed of [0, 2, 100])
    expect(text(0, failed)).toBe('No log records arrive; they stop between edge and b:1.')
  expect(text(50, 2)).toBe('At least 2\u00a0% of all log records are lost, between edge and b:1.')
})

it('does not say that a signal arrives while the data gate blames a rollout for its loss', () => {
  const flow = fleet({}, rates({ accepted: 80, filtered: 40, sent: 40 }))
  const view = (verdict: 'losing' | 'suspect' | 'backend') => {
    const held = [paused(evidence(verdict))]
    return [signalTone(flow, held, 'logs'), flowText(flow, held)]
  }
  expect(view('losing')).toEqual(['bad', 'The rollout of dev edge@2 loses log records.'])
  expect(view('suspect')).toEqual(['warn', 'The rollout of dev edge@2 may lose log records.'])
  expect(view('backend')).toEqual(['ok', 'Logs arrive.'])
})

it('says so if everything is filtered, and does not call that fine', () => {
  const flow = fleet({}, rates({ accepted: 80, filtered: 80 }))
  expect([signalTone(flow, [], 'logs'), flowText(flow, [])]).toEqual(['off', 'All log records are filtered.'])
})

const SENDING = { accepted: 5, sent: 5 }
const PROD_IDLE = fleet({ groups: [group('dev', 0, SENDING), group('prod', 0, {})] }, rates(SENDING))
const incident = (some: Partial<Incident> = {}) =>
  ({
    kind: 'silence',
    severity: 'error',
    title: 'prod is silent',
    groups: ['prod'],
    signals: ['logs'],
    ...some,
  }) as Incident
const logsOf = (focus: string | undefined, ...incidents: Incident[]) => [
  signalTone(PROD_IDLE, [], 'logs', false, { focus, incidents }),
  flowText(PROD_IDLE, [], { focus, incidents }),
]

it('states a silence of the signal and the focus, instead of saying that the signal arrives', () => {
  for (const focus of [undefined, 'prod', 'backend:443'])
    expect(logsOf(focus, incident())).toEqual(['bad', 'prod is silent.'])
  expect(logsOf('dev', incident())).toEqual(['ok', 'Logs arrive.'])
  expect(logsOf(undefined, incident({ signals: ['traces'] }))).toEqual(['ok', 'prod is silent. Logs arrive.'])
  expect(logsOf(undefined, incident({ kind: 'agents_failing' }))).toEqual(['ok', 'Logs arrive.'])
  expect(logsOf('prod', incident(), incident())[1]).toBe('prod is silent, and 1 similar incident is open.')
})

it('calls no signal fine while Ampora does not listen', () => {
  const deaf = incident({ kind: 'monitoring_gap', severity: 'warning', title: 'No figures', groups: [], signals: [] })
  expect(logsOf('dev', deaf)).toEqual(['warn', 'No figures.'])
})

it('does not credit the group that has the focus with the data of others', () => {
  expect(logsOf('prod')).toEqual(['off', 'prod delivers no data.'])
})
