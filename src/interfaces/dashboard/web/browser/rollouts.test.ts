/** A staged rollout, from its plan to its history. */
import type { Page } from 'playwright-core'
import { beforeAll, expect, it } from 'vitest'
import { open, press, sees, settle } from './chromium'
import { newTab } from './fixture'
import { AmporaNode, until } from './node'
import { defects } from './pages'

const NEXT_WEEK = new Date(Date.now() + 7 * 86_400_000).toISOString()

let node: AmporaNode
beforeAll(async () => {
  node = await AmporaNode.serve(['rollout.block_after_failures=2', 'rollout.confirm_timeout_seconds=86400'])
  await node.simulate('canary', 1, '--label=ring=0')
  await node.simulate('early', 2, '--label=ring=1', '--profile=refusing')
  await node.simulate('web', 4)
  for (const body of ['receivers: {otlp: {}}', 'receivers: {otlp: {}} # simulate-bad'])
    await node.call('PUT', '/configurations/edge', { files: [{ name: '', content_type: 'text/yaml', body }] })
  await node.call('PUT', '/groups/prod', { selector: '*', configuration: { name: 'edge', version: 1 } })
  await node.hasAgents(7, 'config_reason=current')
  await until('a version to return to', async () => (await node.get('/groups/prod')).settled)
  // The test replaces this rollout.
  await node.call('POST', '/rollouts', {
    group: 'prod',
    configuration: { name: 'edge' },
    stages: [{ percent: 100 }],
    start_at: NEXT_WEEK,
    replaces: (await node.get('/groups/prod')).rollout,
  })
})

async function planStages(page: Page) {
  await page.getByLabel('Configuration', { exact: true }).selectOption('edge')
  await page.getByLabel('selector of stage 1').fill('ring=9')
  await page.getByRole('row').getByText('matches no agent').waitFor()
  await page.getByLabel('selector of stage 1').fill('ring=0')
  await page.getByLabel('Soak time of stage 1').fill('')
  await page.getByLabel('After stage 1').selectOption('manual')
  await page.getByLabel('selector of stage 2').fill('ring=1')
  await page.getByLabel('Minimum agents').fill('1')
  await page.getByRole('radio', { name: 'Pause' }).check()
  await sees(page, '1 agent canary-01')
}

async function planSchedule(page: Page) {
  await page.getByLabel('Start later').check()
  await page.getByLabel('Start time').fill(NEXT_WEEK.slice(0, 16))
  await page.getByLabel('Only during a change window').check()
  await page.getByLabel('Time zone').fill('Europe/Berlin')
  await page.getByLabel('End the open rollout of prod revision 2').check()
  await sees(page, 'Revision 2 replaces revision 1 on 7 agents in 3 stages')
}

it('a rollout is scheduled and cancelled; the next is promoted, stopped by a gate and rolled back', async () => {
  const page = await newTab(node)
  await open(page, '/rollouts/new?group=prod&configuration=edge')
  await planSchedule(page)
  expect(await defects(page)).toEqual([])
  await press(page, 'Schedule rollout')
  await sees(page, 'Fri 09:00–17:00 Europe/Berlin')
  await press(page, 'Cancel rollout…', /^Cancel rollout$/)
  await sees(page, 'Cancelled')

  await open(page, '/rollouts?group=prod')
  await press(page, 'Plan a rollout')
  await planStages(page)
  await press(page, 'Start rollout')
  await sees(page, 'waits for an operator')
  await node.hasAgents(1, 'configuration=edge@2')
  await press(page, 'Pause', 'Resume…', /^Resume$/, 'Promote…', /^Promote$/)
  await sees(page, 'Failed: limit reached')
  await sees(page, '2 agents, 1 message')
  await page.getByRole('dialog').waitFor({ state: 'detached' })
  await settle(page)
  expect(await defects(page)).toEqual([])
  await press(page, 'Roll back…', /^Roll back$/)
  await node.hasAgents(7, 'configuration=edge@1')

  await open(page, '/rollouts?state=rolled_back')
  await sees(page, 'in stage 2 of 3')
  expect(await page.locator('tbody tr').count()).toBe(1)
})
