/** The data of a fleet, from the empty state to the log that explains a loss. */
import { expect, it } from 'vitest'
import { open, press, sees } from './chromium'
import { newTab } from './fixture'
import { AmporaNode, until } from './node'
import { defects } from './pages'

const LOSING = `
receivers: {otlp: {protocols: {grpc: }}}
exporters: {otlphttp: {endpoint: 'https://logs.example.com'}} # simulate-loss
service: {pipelines: {logs: {receivers: [otlp], exporters: [otlphttp]}}}`

// The data gate needs three exports to blame a filter, but three minutes for a sampler.
const keepingFrom = (severity: string) => `
receivers: {otlp: {protocols: {grpc: }}}
processors: {filter: {log_conditions: ['log.severity_number < SEVERITY_NUMBER_${severity}']}}
exporters: {otlphttp: {endpoint: 'https://logs.example.com'}}
service: {pipelines: {logs: {receivers: [otlp], processors: [filter], exporters: [otlphttp]}}}`

it('the flow is unknown, then partial, leads from a loss to its log, and gets old', async () => {
  const node = await AmporaNode.serve()
  await node.simulate('web', 1, '--own-metrics', '--export-seconds=1', '--traffic=50')
  await node.simulate('legacy', 1)
  await node.call('PUT', '/configurations/edge', { files: [{ body: LOSING }] })
  const configuration = { name: 'edge' }
  await node.call('PUT', '/groups/prod', { selector: '*', configuration, plan: 'all-at-once', flow: 'off' })
  await node.hasAgents(2, 'config_reason=current')
  const page = await newTab(node)
  await open(page, '/flow')
  await sees(page, 'Ampora does not see your data yet')
  await press(page, 'Turn on for a group…')
  await page.getByRole('dialog').getByLabel('Group', { exact: true }).selectOption('prod')
  await press(page, /^Turn on$/)

  await sees(page, 'No log records arrive; they stop between prod and logs.example.com:443.')
  await sees(page, '1 of 2 agents report')
  await press(page, 'Show the other 1')
  await page.getByRole('table', { name: 'Agents that do not report' }).getByText('prod').waitFor()
  expect(await defects(page)).toEqual([])

  await page.getByRole('link', { name: 'Failing on 1 agent' }).click()
  await page.getByRole('link', { name: /^web-/ }).click()
  await page.getByRole('link', { name: 'Read its log' }).click()
  await press(page, 'Stream logs for 15 minutes')
  await sees(page, 'HTTP Status Code 401')
  expect(await defects(page)).toEqual([])

  await page.clock.setFixedTime(Date.now() + 600_000)
  await open(page, '/flow')
  await sees(page, /These numbers are \d+\smin old/)
})

it('every view names a filter that the data gate has stopped, until the drop is declared', async () => {
  const node = await AmporaNode.serve()
  await node.simulate('web', 4, '--own-metrics', '--export-seconds=1', '--traffic=200')
  for (const severity of ['TRACE', 'ERROR'])
    await node.call('PUT', '/configurations/edge', { files: [{ body: keepingFrom(severity) }] })
  const configuration = { name: 'edge', version: 1 }
  await node.call('PUT', '/groups/prod', { selector: '*', configuration, plan: 'all-at-once', flow: 'on' })
  await node.hasAgents(4, 'flow=flowing')
  await node.call('POST', '/rollouts', {
    group: 'prod',
    configuration: { name: 'edge', version: 2 },
    stages: [{ percent: 50 }, { percent: 100 }],
    on_gate: 'pause',
    replaces: (await node.get('/groups/prod')).rollout,
  })
  const page = await newTab(node)
  await until('the data gate', async () => (await node.get('/rollouts?state=paused')).items.length)
  const finding = /^The new (version|revision) loses logs/
  await open(page, '/')
  await page.getByRole('list', { name: 'Incidents' }).getByRole('button', { name: 'Roll back…' }).waitFor()
  await open(page, '/flow')
  await sees(page, finding)
  await sees(page, 'rollout of prod revision 2 loses log records')
  await page.getByRole('link', { name: 'Show rollout' }).click()
  await page.getByRole('link', { name: 'Show the agents on revision 2' }).click()
  await sees(page, '2 of 4 agents match')
  await page.getByRole('link', { name: /^web-/ }).first().click()
  await sees(page, finding)
  await page.getByRole('link', { name: 'Show rollout' }).click()

  await press(page, 'Resume…')
  await page.getByRole('dialog').getByText(finding).waitFor()
  await page.keyboard.press('Escape')
  await press(page, 'Declare as expected…', 'Declare and roll out')
  await sees(page, /meant to drop \d+\s% of logs/)
  await node.hasAgents(4, 'configuration=edge@2, config_reason=current')
})
