/** Change requests: one person asks, and another decides. */
import type { Page } from 'playwright-core'
import { beforeAll, expect, it } from 'vitest'
import { button, open, press, sees, showOptions } from './chromium'
import { newTab } from './fixture'
import { watchErrors } from './inspect'
import { AmporaNode } from './node'
import { defects } from './pages'

const sendingTo = (host: string) => `receivers:
  otlp: {protocols: {grpc: {}}}
exporters:
  otlp_http:
    endpoint: https://${host}
service:
  pipelines:
    logs: {receivers: [otlp], exporters: [otlp_http]}
`

let node: AmporaNode
const tokens: Record<string, string> = {}

beforeAll(async () => {
  node = await AmporaNode.serve()
  await Promise.all([node.simulate('web', 2, '--label=env=prod'), node.simulate('lab', 1, '--label=env=lab')])
  for (const host of ['old.example.com', 'logs.example.net', 'third.example.org'])
    await node.call('PUT', '/configurations/edge', { files: [{ body: sendingTo(host) }] })
  const configuration = { name: 'edge', version: 1 }
  await node.call('PUT', '/groups/prod', { selector: 'env=prod', configuration, plan: 'all-at-once' })
  await node.call('PUT', '/groups/lab', { selector: 'env=lab', approval: 'always' })
  await node.hasAgents(2, 'config_reason=current')
  for (const name of ['mara', 'jonas'])
    tokens[name] = (await node.call('POST', '/tokens', { name, owner: name, role: 'operator' })).token
})

const tabOf = (person: string) => newTab({ url: node.url, token: tokens[person] })

async function request(page: Page, reason: string) {
  await page.getByLabel('Comment').fill(reason)
  await press(page, 'Request approval')
  await page.waitForURL('/rollouts/requests/*')
  await sees(page, reason)
}

async function editPriority(page: Page, priority: string) {
  await open(page, '/groups/prod')
  await press(page, 'Edit…')
  await page.getByLabel('Priority').fill(priority)
}

it('a change waits until a second person approves it', async () => {
  const [mara, jonas] = [await tabOf('mara'), await tabOf('jonas')]
  const errors = [mara, jonas].map((page) => watchErrors(page, node.url))
  await open(mara, '/groups/prod')
  await press(mara, 'Edit…')
  await showOptions(mara)
  await mara.getByLabel('Approval').selectOption('always')
  await press(mara, 'Save', 'Roll out…')
  await mara.getByLabel('Version').selectOption('2')
  await sees(mara, 'A second person has to approve this change')
  expect(await defects(mara)).toEqual([])
  await request(mara, 'We try the new log search.')
  await sees(mara, 'another person has to approve it')
  expect(await button(mara, 'Approve…').isDisabled()).toBe(true)
  expect((await node.get('/groups/prod')).configuration.version).toBe(1)

  // The approver sees the agents of this moment.
  await node.simulate('late', 1, '--label=env=prod')
  await open(jonas, '/')
  await jonas.getByRole('link', { name: 'Rollouts 1 change request' }).click()
  await sees(jonas, 'We try the new log search.')
  expect(await defects(jonas)).toEqual([])
  await jonas.getByRole('link', { name: 'logs.example.net' }).click()
  await jonas.getByRole('row', { name: /added.*logs.example.net/ }).waitFor()
  await sees(jonas, /^3 agents/)
  const buttons = (await button(jonas, 'Approve…').boundingBox())!
  expect(buttons.y + buttons.height).toBeLessThan(jonas.viewportSize()!.height)
  await jonas.getByLabel('Comment').fill('Security has agreed.')
  expect(await defects(jonas)).toEqual([])
  await press(jonas, 'Approve…', /^Approve$/)
  await sees(mara, 'jonas approved this change')
  await mara.getByRole('link', { name: 'Show rollout' }).click()
  await node.hasAgents(3, 'configuration=edge@2, config_reason=current')
  expect(errors.flat()).toEqual([])
})

it('a planned rollout is rejected with a comment, and then withdrawn', async () => {
  const [mara, jonas] = [await tabOf('mara'), await tabOf('jonas')]
  await open(mara, '/rollouts/new?group=lab&configuration=edge')
  await request(mara, 'Another host.')
  await open(jonas, mara.url())
  await jonas.getByText('Show the groups and their stages').click()
  await sees(jonas, '1, then 0, then 0')
  expect(await button(jonas, 'Reject…').isDisabled()).toBe(true)
  await jonas.getByLabel('Comment').fill('Not this host.')
  await press(jonas, 'Reject…', /^Reject$/)
  await sees(mara, '“Not this host.”')
  await press(mara, 'Withdraw…', /^Withdraw$/)
  await sees(jonas, 'mara withdrew this request')
})

it('an administrator skips the approval, which makes an open request outdated', async () => {
  const [mara, admin] = [await tabOf('mara'), await newTab(node)]
  await editPriority(mara, '5')
  await request(mara, 'Above the others.')
  await editPriority(admin, '7')
  await showOptions(admin)
  await admin.getByLabel('Skip the approval').check()
  await admin.getByLabel('Reason for skipping it').fill('outage')
  await press(admin, 'Save')
  await sees(admin, 'priority 7')
  await sees(mara, 'This request became outdated')
  expect(await mara.getByRole('button', { name: 'Approve…' }).count()).toBe(0)
  expect(await defects(mara)).toEqual([])
})
