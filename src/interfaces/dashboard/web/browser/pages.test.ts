/** `ampora demo`, and every page in both colour schemes and on a phone. */
import { existsSync, readFileSync } from 'node:fs'
import type { Page } from 'playwright-core'
import { beforeAll, expect, it } from 'vitest'
import { button, open, press, sees, showOptions } from './chromium'
import { newTab, sharedTab } from './fixture'
import { watchErrors } from './inspect'
import { AmporaNode, until } from './node'
import { defects, show, VIEWS } from './pages'

let node: AmporaNode
let tab: Page
let errors: string[]
beforeAll(async () => {
  node = await AmporaNode.demo()
  tab = await sharedTab(node)
  errors = watchErrors(tab, node.url)
})

const inspected: string[] = []

it.each(Object.entries(VIEWS))('%s is accessible, fits, keeps the focus, and is never refused', async (_, view) => {
  await show(tab, node, view)
  inspected.push(new URL(tab.url()).pathname)
  expect([...(await defects(tab)), ...errors.splice(0)]).toEqual([])
})

it('every route has a view', () => {
  const routes = readFileSync('src/router.tsx', 'utf8').match(/(?<=path: ').+(?=')/g) ?? []
  const hasView = (route: string) => inspected.some((path) => RegExp(`^${route.replace(/\$\w+/, '[^/]+')}$`).test(path))
  // The demo has no change request, so approval.test.ts inspects that page.
  expect(routes.filter((route) => !hasView(route))).toEqual(['/rollouts/requests/$id'])
})

it('the sign-in form is accessible', async () => {
  const page = await newTab({ url: node.url })
  await open(page, '/')
  expect(await defects(page)).toEqual([])
})

it('the overview needs less than 250 kB of scripts', async () => {
  const page = await newTab(node)
  let bytes = 0
  page.on('response', (response) => {
    if (response.url().endsWith('.js')) bytes += Number(response.headers()['content-length'])
  })
  await open(page, '/')
  expect(bytes).toBeGreaterThan(0)
  expect(bytes).toBeLessThan(250_000)
})

it('the files of the demo have no marks for simulated agents', async () => {
  for (const version of ['gateway@2', 'node-agent@2'])
    expect(await node.run('configs', 'show', version)).not.toContain('simulate')
})

it('the demo has a sample, whose card numbers reach the exporter', async () => {
  const { id } = await until('a closed sample', async () =>
    (await node.get('/samples')).items.find((sample: { state: string }) => sample.state === 'closed'),
  )
  expect((await node.get(`/samples/${id}/records`)).total).toBeGreaterThan(1_000)
  const { items } = await node.get(`/samples/${id}/records?exporter=otlphttp/audit&sensitive=true`)
  expect(items.flatMap((record: { sensitive: string[] }) => record.sensitive)).toContain('card_number')
})

it('a group has the figures of `ampora flow` under the same names, and each destination on one line', async () => {
  await open(tab, '/groups/prod-gateways')
  const destination = tab.getByText('metrics.example.com:443')
  expect((await destination.boundingBox())!.height).toBeLessThan(30)
  const headings = await tab.locator('table', { has: destination }).locator('th').allTextContents()
  const printed = await node.run('flow')
  expect(headings.filter((heading) => !printed.includes(`${heading.toUpperCase()} `))).toEqual(['To'])
})

it('a stopped rollout leads to its path in the flow, which the keyboard follows to a destination', async () => {
  await show(tab, node, VIEWS['rollout-data']!)
  await tab.getByRole('link', { name: 'Show in Flow' }).click()
  const rows = tab.getByRole('group', { name: /^The way of/ })
  await rows.getByRole('button', { pressed: true }).press('Escape')
  await tab.waitForURL(({ searchParams }) => !searchParams.has('focus'))
  for (const key of ['ArrowRight', 'ArrowRight', 'Enter']) await tab.keyboard.press(key)
  await rows.locator('[data-kind=destination][aria-pressed=true]').waitFor()
  await tab.locator('[role=slider] canvas').waitFor()
  expect(errors.splice(0)).toEqual([])
})

it('a loss is one incident on the overview, and has one state on the pages of its group', async () => {
  await show(tab, node, VIEWS['rollout-data']!)
  await open(tab, '/')
  const incidents = tab.getByRole('list', { name: 'Incidents' }).getByRole('listitem').filter({ hasText: 'payments' })
  await incidents.getByRole('button', { name: 'Roll back…' }).waitFor()
  expect(await incidents.count()).toBe(1)
  for (const path of ['/', '/groups']) {
    await open(tab, path)
    await tab.getByRole('row', { name: /^Error payments .* Revision 2 Paused/ }).waitFor()
    // A group without an incident has no mark before its name.
    await tab.getByRole('row', { name: /^prod-nodes / }).waitFor()
  }
  await open(tab, '/groups/payments')
  await tab.getByRole('row', { name: /^Revision 2 .* Paused 4 / }).waitFor()
  await tab.getByRole('row', { name: /^Revision 1 .* In use 16 / }).waitFor()
})

it('a failure appears wherever its version does, and the dialog keeps its buttons in view', async () => {
  const failure = 'gateway@2 failed in prod-gateways'
  for (const path of ['/configurations', '/configurations/gateway', '/configurations/gateway/edit']) {
    await open(tab, path)
    await sees(tab, failure)
  }
  await show(tab, node, VIEWS['roll-out-failed']!)
  const dialog = tab.getByRole('dialog')
  await dialog.getByText(failure).waitFor()
  expect(await dialog.getByRole('checkbox').count()).toBe(0)
  await showOptions(tab)
  await dialog.getByRole('checkbox').first().waitFor()
  const { y, height } = (await button(tab, 'Roll out anyway').boundingBox())!
  expect(y + height).toBeLessThan(tab.viewportSize()!.height)
})

it('the focus of the flow changes its totals and its chart, whose click opens the timeline of that group', async () => {
  await show(tab, node, VIEWS.flow!)
  const figures = () =>
    Promise.all(
      [/^\s*Accepted/, /^\s*accepted/].map((text) =>
        tab.locator(':is(p > span, li)', { hasText: text }).locator('strong').first().innerText(),
      ),
    )
  const whole = await figures()
  await tab.getByLabel('Focus on a group').fill('payments')
  await sees(tab, 'payments:')
  const perSecond = (text: string) => parseFloat(text) * (text.includes('k') ? 1_000 : 1)
  for (const [index, figure] of (await figures()).entries())
    expect(perSecond(figure)).toBeLessThan(0.8 * perSecond(whole[index]!))
  await tab.locator('[role=slider] .u-over').click()
  await tab.waitForURL(
    ({ pathname, searchParams }) => pathname === '/timeline' && searchParams.get('group') === 'payments',
  )
  await sees(tab, /events in these 20 min/)
})

it('a rollout is paused, resumed and rolled back, and so is a blocked revision, on a phone', async () => {
  const page = await newTab(node)
  await page.setViewportSize({ width: 390, height: 800 })
  await show(page, node, VIEWS.rollout!)
  await press(page, 'Pause', 'Resume…', /^Resume$/, 'Roll back…', /^Roll back$/)
  await node.hasAgents(0, 'configuration=node-agent@2')
  await press(page, 'Menu')
  await page.getByRole('link', { name: 'Groups' }).click()
  await page.getByRole('link', { name: 'Revision 2 Blocked' }).click()
  expect(await page.getByRole('navigation', { name: 'Pages' }).count()).toBe(0)
  await press(page, 'Roll back…', /^Roll back to revision 1$/)
  await node.hasAgents(24, 'role=gateway, config_reason=current')
})

it('labels, groups, configurations and tokens are changed and deleted', async () => {
  const page = await newTab(node)
  await show(page, node, VIEWS.agent!)
  await press(page, 'Edit labels')
  await page.getByLabel('Labels set here').fill('team=core')
  await press(page, 'Save labels')
  await node.hasAgents(1, 'server.team=core')

  await open(page, '/groups/prod-gateways')
  await press(page, 'Edit…')
  await page.getByLabel('Priority').fill('5')
  await press(page, 'Save', 'Delete…', 'Delete group')
  await node.hasAgents(0, 'group=prod-gateways')
  await open(page, '/configurations/gateway')
  await press(page, 'Delete…', 'Delete configuration')
  await page.waitForURL('/configurations')

  await open(page, '/admin/tokens')
  await press(page, 'New token')
  await page.getByLabel('Name').fill('deploy')
  await press(page, 'Create token')
  await sees(page, /^amp_/)
  await press(page, 'Close', 'Revoke deploy', 'Revoke token')
  await page.getByRole('link', { name: 'Cluster', exact: true }).click()
  await press(page, 'Add a node', 'Create join token')
  await sees(page, 'ampora serve')
  await open(page, '/timeline')
  await sees(page, /changed the priority of prod-gateways/i)
  await sees(page, /revoked API token deploy/i)
  await open(page, '/timeline?text=staging-node')
  await sees(page, /changed the labels of staging-node-us-east-0/i)
})

it('Ctrl-C stops the demo and removes its data', async () => {
  await node.program.stop()
  expect(node.program.child.exitCode).toBe(0)
  expect(existsSync(node.directory)).toBe(false)
})
