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
  overview: { path: afterLoss(() => '/'), text: /^\d incidents$/ },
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
  'agent-configuration': { path: agent('role=gateway', '?tab=configuration'), text: 'It runs revision 1 as assigned' },
  'agent-timeline': { path: agent('role=gateway', '?tab=timeline'), text: 'The agent runs' },
  'agent-logs': { path: agent('role=gateway', '?tab=logs'), text: 'Streaming restarts the collector twice' },
  'agent-missing': { path: `/agents/${UNKNOWN_UID}`, text: 'Agent not found' },
  configurations: { path: '/configurations', text: 'gateway@2 failed in prod-gateways' },
  configuration: { path: '/configurations/gateway', text: 'limit_mib' },
  'configuration-new': { path: '/configurations/-/new', text: 'Pod logs' },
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
  'editor-part': { path: '/configurations/long-retry/edit', text: 'No problems found' },
  'roll-out': {
    path: '/configurations/node-agent',
    act: clicks(/^Roll out version/),
    text: /agents will get another configuration/,
  },
  'roll-out-failed': {
    path: '/configurations/gateway',
    act: async (page) => {
      await button(page, /^Roll out version/).click()
      await page.getByRole('dialog').getByLabel('Group', { exact: true }).selectOption('prod-nodes')
    },
    text: /agents will get another configuration/,
  },
  groups: { path: '/groups', text: /^Blocked$/ },
  'group-blocked': { path: '/groups/prod-gateways', text: 'Revision 2 is blocked' },
  'group-compare': { path: '/groups/prod-gateways', act: clicks('Compare revision 2'), text: 'limit_mib: 512' },
  group: { path: '/groups/prod-nodes', text: 'The rollout of revision 2 is' },
  'group-samples': { path: '/groups/staging?tab=samples', text: 'Samples are off' },
  'group-file': {
    path: '/groups/staging',
    act: clicks('Show the merged file'),
    text: 'Merged from node-agent@1 and long-retry@1',
  },
  'change-requests': { path: '/rollouts?tab=requests', text: 'No change requests yet' },
  secrets: { path: '/configurations?tab=secrets', text: 'No secrets yet' },
  rollouts: { path: '/rollouts', text: 'Rolled back' },
  plan: { path: '/rollouts/new?group=staging&configuration=node-agent', text: 'in 3 stages' },
  rollout: { path: rollout('prod-nodes'), text: 'Pause' },
  'rollout-failed': { path: rollout('prod-gateways'), text: 'must be smaller than' },
  'rollout-data': { path: losingRollout, text: 'Paused by the data gate' },
  'agent-losing': { path: afterLoss(agent('flow=losing')), text: 'after the change to revision 2' },
  flow: { path: afterLoss(() => '/flow'), text: 'between payments and audit.eu.invalid:443' },
  timeline: { path: afterLoss(() => '/timeline'), text: 'ongoing' },
  'timeline-entry': {
    path: '/timeline?kind=change&text=gateway',
    act: (page) =>
      page
        .getByText(/saved gateway@2/i)
        .last()
        .click(),
    text: 'limit_mib: 512',
  },
  missing: { path: '/nowhere', text: 'Page not found' },
  cluster: { path: '/admin/cluster', text: 'Consensus' },
  admin: { path: '/admin', text: 'Signed in as' },
  enrollment: { path: '/admin/enrollment', text: 'Enrollment rules' },
  policies: { path: '/admin/policies', text: 'Ready to install' },
  packages: { path: '/admin/packages', text: 'Sign and upload one' },
  'role-binding': { path: '/admin/role-bindings', act: clicks('New binding'), text: 'A caller must have them all' },
  'add-agents': { path: '/', act: clicks('Add agents'), text: 'Waiting for the first agent' },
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
const OPENER = /…$|^New (?!configuration)|^Add (agents|a node)$|^Edit\b|^Show the (merged )?file$/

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
