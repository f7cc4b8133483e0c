/** The data of a fleet, from the empty state to the log that explains a loss. */
import { expect, it } from 'vitest'
import { open, press, sees } from './chromium'
import { newTab } from './fixture'
import { AmporaNode } from './node'
import { defects } from './pages'

const LOSING = `
receivers: {otlp: {}}
exporters: {otlphttp: {endpoint: 'https://logs.example.com'}} # simulate-loss
service: {pipelines: {logs: {receivers: [otlp], exporters: [otlphttp]}}}`

it('the flow is unknown, then partial, leads from a loss to its log, and gets old', async () => {
  const node = await AmporaNode.serve()
  await node.simulate('web', 1, '--own-metrics', '--export-seconds=1', '--traffic=50')
  await node.simulate('legacy', 1)
  await node.call('PUT', '/configurations/edge', { files: [{ body: LOSING }] })
  await node.call('PUT', '/groups/prod', { selector: '*', configuration: { name: 'edge' }, pace: 'all-at-once' })
  await node.hasAgents(2, 'config=current')
  const page = await newTab(node)
  await open(page, '/flow')
  await sees(page, 'Ampora does not see your data yet')
  await press(page, 'Turn on for a group…')
  await page.getByRole('dialog').getByLabel('Group', { exact: true }).selectOption('prod')
  await press(page, /^Turn on$/)

  await sees(page, '100 % of all log records are lost, between prod and logs.example.com:443.')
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
