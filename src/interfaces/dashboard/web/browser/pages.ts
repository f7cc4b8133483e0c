/** Every page and the main dialogs, with the fleet of `ampora demo`. */
import type { Page } from 'playwright-core'
import { button, open, sees, settle } from './chromium'
import { inspect, overflows, UNKNOWN_UID } from './inspect'
import { until, type AmporaNode } from './node'

interface View {
  path: string | ((node: AmporaNode) => Promise<string>)
  act?: (page: Page) => Promise<unknown>
  /** A text that shows that the data has arrived. */
  text: string | RegExp
}

const agent =
  (filter: string, query = '') =>
  async (node: AmporaNode) =>
    `/agents/${(await node.get(`/agents?limit=1&${new URLSearchParams({ filter })}`)).items[0].instance_uid}${query}`
const rollout = (group: string) => async (node: AmporaNode) =>
  `/rollouts/${(await node.get(`/rollouts?group=${group}`)).items[0].id}`
/** The rollout that the data gate has paused. */
const losingRollout = async (node: AmporaNode) =>
  `/rollouts/${(await until('the data gate', async () => (await node.get('/rollouts?group=payments&state=paused')).items[0])).id}`
const afterLoss = (path: (node: AmporaNode) => string | Promise<string>) => (node: AmporaNode) =>
  losingRollout(node).then(() => path(node))
const clicks = (name: string | RegExp) => (page: Page) => button(page, name).click()
const CRASHING = 'env=staging, region=us-east'

export const VIEWS: Record<string, View> = {
  overview: { path: '/', text: 'gateway@2' },
  agents: { path: '/agents?filter=env%3Dstaging', text: '24 of 172 agents match' },
  'agents-restart': {
    path: '/agents?filter=region%3Dap-south',
    act: async (page) => {
      await page.getByLabel('Select all on this page').check()
      await button(page, 'Restart…').click()
    },
    text: 'Restart 8 agents',
  },
  agent: { path: agent(CRASHING), text: '1 more agent reports the same' },
  'agent-degraded': { path: agent('region=us-west'), text: 'connection refused' },
  'agent-configuration': { path: agent('role=gateway', '?tab=configuration'), text: 'It runs gateway@1 as assigned' },
  'agent-timeline': { path: agent('role=gateway', '?tab=timeline'), text: 'Applied gateway@1' },
  'agent-logs': { path: agent('role=gateway', '?tab=logs'), text: 'Streaming restarts the collector twice' },
  'agent-missing': { path: `/agents/${UNKNOWN_UID}`, text: 'Agent not found' },
  configurations: { path: '/configurations', text: 'Lower the memory limit' },
  configuration: { path: '/configurations/gateway', text: 'limit_mib' },
  'configuration-missing': { path: `/configurations/${UNKNOWN_UID}`, text: 'Configuration not found' },
  'configuration-users': { path: '/configurations/long-retry?tab=users', text: 'All members' },
  editor: {
    path: '/configurations/gateway/edit',
    act: async (page) => {
      await page.locator('.cm-line', { hasText: 'batch:' }).click()
      for (const key of ['End', 'ArrowLeft', '2', 'Escape']) await page.keyboard.press(key)
    },
    text: 'collectors will refuse this version',
  },
  'roll-out': { path: '/configurations/node-agent', act: clicks(/^Roll out version/), text: /^Roll out to \d+/ },
  groups: { path: '/groups', text: 'gateway@2 is quarantined' },
  group: { path: '/groups/prod-nodes', text: 'The rollout of node-agent@2 is' },
  'group-file': {
    path: '/groups/staging',
    act: clicks('Show the merged file'),
    text: 'Merged from node-agent@1 and long-retry@1',
  },
  'change-requests': { path: '/change-requests', text: 'No change requests yet' },
  secrets: { path: '/secrets', text: 'No secrets yet' },
  rollouts: { path: '/rollouts', text: 'Rolled back' },
  plan: { path: '/rollouts/new?group=staging&configuration=node-agent', text: 'in 3 stages' },
  rollout: { path: rollout('prod-nodes'), text: 'Pause' },
  'rollout-failed': { path: rollout('prod-gateways'), text: 'must be smaller than' },
  'rollout-data': { path: losingRollout, text: 'Paused by the data gate' },
  'agent-losing': { path: afterLoss(agent('flow=losing')), text: 'after the change to payments@2' },
  flow: { path: afterLoss(() => '/flow'), text: 'between payments and audit.eu.invalid:443' },
  activity: { path: '/activity', text: 'gateway@2 was quarantined' },
  'activity-entry': {
    path: '/activity?kind=version&text=gateway&from=2026-01-01',
    act: (page) => page.getByText('saved gateway@2').click(),
    text: 'limit_mib: 512',
  },
  missing: { path: '/nowhere', text: 'Page not found' },
  cluster: { path: '/cluster', text: 'Consensus' },
  settings: { path: '/settings', text: 'Signed in as' },
  'role-binding': { path: '/settings', act: clicks('New binding'), text: 'A caller must have them all' },
  'add-agents': { path: '/rollouts', act: clicks('Add agents'), text: 'Waiting for the first agent' },
  search: {
    path: '/configurations',
    act: async (page) => {
      await page.keyboard.press('Control+k')
      await page.getByRole('combobox', { name: 'Search' }).fill('gateway')
    },
    text: /prod-gateway-.*-\d\d/,
  },
  'search-files': {
    path: '/configurations',
    act: async (page) => {
      await page.keyboard.press('Control+k')
      await page.getByRole('combobox', { name: 'Search' }).fill('traces.example')
    },
    text: 'gateway@2 in prod-gateways',
  },
}

export async function show(page: Page, node: AmporaNode, { path, act, text }: View) {
  await open(page, typeof path === 'string' ? path : await path(node))
  await act?.(page)
  await sees(page, text)
  await settle(page)
}

export async function setScheme(page: Page, colorScheme: 'light' | 'dark') {
  await page.emulateMedia({ colorScheme })
  await page.locator(`:root[data-mantine-color-scheme=${colorScheme}]`).waitFor({ state: 'attached' })
}

/** Inspects a page in both colour schemes, and on a phone. */
export async function defects(page: Page) {
  await setScheme(page, 'light')
  const light = await inspect(page)
  await setScheme(page, 'dark')
  // Only the colours differ.
  const dark = await inspect(page, ['color-contrast', 'link-in-text-block'])
  return [...light, ...dark, ...(await phoneDefects(page))]
}

/** The labels of the buttons that open a dialog. */
const OPENER = /…$|^New |^Add (agents|a node)$|^Edit\b|^Show the (merged )?file$/

/** The dialogs that this test file has opened. */
const seen = new Set<string>()

/** Shrinks a page to a phone, and opens each dialog that is new. Each must fit, and give the focus back. */
async function phoneDefects(page: Page) {
  const size = page.viewportSize()!
  const dialog = page.getByRole('dialog')
  await page.setViewportSize({ width: 390, height: 800 })
  // Charts follow the window in a later frame.
  await page.evaluate(() => new Promise((resolve) => requestAnimationFrame(() => requestAnimationFrame(resolve))))
  const found = await overflows(page)
  const enabled = page.locator('main button:not([aria-disabled=true])')
  const openers = enabled.filter({ hasText: OPENER }).or(enabled.and(page.getByLabel(OPENER)))
  for (const opener of (await dialog.count()) ? [] : await openers.elementHandles()) {
    const name = `${new URL(page.url()).pathname.split('/')[1]}: ${(await opener.getAttribute('aria-label')) ?? (await opener.textContent())}`
    if (seen.has(name) || !(await opener.isVisible())) continue
    seen.add(name)
    await opener.press('Enter')
    await page.locator('[role=dialog]:focus-within').waitFor()
    found.push(...(await overflows(page)).map((defect) => `${name}: ${defect}`))
    await page.keyboard.press('Escape')
    await dialog.waitFor({ state: 'detached' })
    if (await opener.evaluate((it) => it.isConnected && it !== document.activeElement)) found.push(`${name}: no focus`)
  }
  await page.setViewportSize(size)
  return found
}
