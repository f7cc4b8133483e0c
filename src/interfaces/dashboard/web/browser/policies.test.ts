/** Policies: an administrator writes them, and their violations appear wherever a change does. */
import { beforeAll, expect, it } from 'vitest'
import { button, open, press, sees, settle, write } from './chromium'
import { newTab } from './fixture'
import { watchErrors } from './inspect'
import { AmporaNode } from './node'
import { defects } from './pages'

const sendingTo = (endpoint: string) => `receivers:
  otlp: {protocols: {grpc: {}}}
exporters:
  otlp_http:
    endpoint: ${endpoint}
service:
  pipelines:
    logs: {receivers: [otlp], exporters: [otlp_http]}
`

let node: AmporaNode
const tabOf = async (role: string, team?: string) =>
  newTab({ url: node.url, token: (await node.call('POST', '/tokens', { name: role, owner: role, role, team })).token })

beforeAll(async () => {
  node = await AmporaNode.serve()
  await node.simulate('web', 2, '--label=env=prod')
  for (const endpoint of ['https://logs.example.com', 'http://logs.example.com', 'https://logs.example.net'])
    await node.call('PUT', '/configurations/edge', { files: [{ name: 'logs.yaml', body: sendingTo(endpoint) }] })
  await node.call('PUT', '/configurations/old', { files: [{ body: sendingTo('http://old.example.com') }] })
  const configuration = { name: 'edge', version: 1 }
  await node.call('PUT', '/groups/prod', { selector: 'env=prod', configuration, plan: 'all-at-once' })
  await node.call('PUT', '/groups/lab', { selector: 'env=lab', configuration: { name: 'old' } })
  await node.hasAgents(2, 'config_reason=current')
})

it('policies are installed, tried, saved, changed and deleted', async () => {
  const page = await newTab(node)
  const dialog = page.getByRole('dialog')
  await open(page, '/admin/policies')
  await press(page, 'Install verified-tls')
  await page.getByRole('row', { name: 'verified-tls Deny' }).getByText('lab on line 5 in old@1').waitFor()

  await press(page, 'Install allowed-destinations')
  await dialog.getByLabel('Allowed').fill('https://other.example')
  await dialog.getByText('matches no host').waitFor()
  await dialog.getByLabel('Allowed').fill('.example.com, other.example')
  await dialog.getByLabel('Mode').selectOption('Warn')
  await sees(page, 'No group breaks this policy')
  await press(page, 'Save policy', 'New policy')
  expect((await node.get('/policies/allowed-destinations')).expression).toContain('[".example.com","other.example"]')

  await dialog.getByLabel('Name').fill('approved')
  await dialog.getByLabel('Message').fill('Every group needs approval.')
  await dialog.getByLabel('Expression').fill('true &&\n  grup.approval != "none"')
  await sees(page, /^Line 2, column 3: .*grup/)
  expect(await button(page, 'Save policy').getAttribute('aria-disabled')).toBe('true')
  await dialog.getByLabel('Expression').fill('group.missing')
  await sees(page, 'The policy cannot be evaluated')
  await dialog.getByLabel('Expression').fill('group.approval != "none"')
  await settle(page)
  await sees(page, '2 groups break this policy')
  expect(await defects(page)).toEqual([])
  expect((await node.get('/policies')).items).toHaveLength(2)
  await press(page, 'Save policy', 'Edit approved')
  await dialog.getByLabel('Groups').fill('group.name == "lab"')
  await sees(page, '1 group breaks this policy')
  await press(page, 'Save policy')
  await sees(page, 'Expression, for some groups')
  expect(await defects(page)).toEqual([])
  await press(page, 'Delete approved', 'Delete policy')
  await page.getByRole('row', { name: /^approved/ }).waitFor({ state: 'detached' })

  await page.getByRole('link', { name: 'lab' }).click()
  await sees(page, 'The group breaks 1 policy')
  await sees(page, 'Data may leave a host only over TLS')
  expect(await defects(page)).toEqual([])
})

it('the editor, the dialog, the plan and the change request name the policy and the line', async () => {
  await node.call('PUT', '/groups/prod', { approval: 'always' })
  const page = await tabOf('operator')
  await open(page, '/configurations/edge/edit')
  await write(page, sendingTo('http://logs.example.com'))
  await sees(page, /the policy verified-tls is broken.* Line 5/)
  await sees(page, 'A policy will deny the rollout of this version')
  page.once('dialog', (question) => void question.accept())

  const denial = /prod breaks verified-tls on line 5 of logs.yaml in edge@2/
  await open(page, '/rollouts/new?group=prod&configuration=edge&version=2')
  await sees(page, denial)
  await open(page, '/groups/prod')
  await press(page, 'Roll out…')
  await page.getByLabel('Version').selectOption('2')
  await sees(page, denial)
  expect(await defects(page)).toEqual([])

  const warning = /prod breaks allowed-destinations on line 5 of logs.yaml in edge@3/
  await page.getByLabel('Version').selectOption('3')
  await sees(page, warning)
  await press(page, 'Request approval')
  await page.waitForURL('/rollouts/requests/*')
  await sees(page, 'What will happen')
  await sees(page, warning)
})

it('a viewer only reads policies, and the administrator of a team changes only its own', async () => {
  await node.call('PUT', '/teams/pay', {})
  const [viewer, member] = [await tabOf('viewer'), await tabOf('admin', 'pay')]
  const errors = [viewer, member].map((page) => watchErrors(page, node.url))
  await open(viewer, '/admin/policies')
  await sees(viewer, 'Ready to install')
  expect(await viewer.locator('main button:not([aria-disabled=true])').count()).toBe(0)

  await open(member, '/admin/policies')
  expect(await button(member, 'Edit verified-tls').getAttribute('aria-disabled')).toBe('true')
  await press(member, 'Install no-plain-secrets', 'Edit no-plain-secrets')
  await member.getByLabel('Mode').selectOption('Audit')
  await press(member, 'Save policy')
  await member.getByRole('row', { name: 'no-plain-secrets only for team pay Audit' }).waitFor()
  expect(errors.flat()).toEqual([])
})
