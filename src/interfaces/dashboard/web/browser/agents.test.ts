/** The list of agents: filters, live updates, bulk dispatches, hostile data, and a node that fails. */
import { readFile } from 'node:fs/promises'
import { beforeAll, beforeEach, expect, it } from 'vitest'
import { button, open, press, sees } from './chromium'
import { newTab } from './fixture'
import { watchErrors } from './inspect'
import { AmporaNode, until } from './node'
import { defects } from './pages'
import { Relay } from './relay'

let node: AmporaNode
let relay: Relay
beforeAll(async () => {
  node = await AmporaNode.serve(['opamp.heartbeat_window_seconds=3600'])
  relay = await Relay.start(node.url)
  await node.simulate('web', 5, '--label=env=prod')
  await node.simulate('lab', 2, '--label=env=lab')
})
beforeEach(() => relay.fail(undefined))

async function openAgents(filter: string) {
  const page = await newTab({ url: relay.url, token: node.token })
  await open(page, `/agents?${new URLSearchParams({ filter, sort: 'name', labels: 'env' })}`)
  // A fault that began earlier could interrupt the loading of the worker.
  await until('the stream', () => relay.streams.size)
  return page
}

it('a filter is typed by keyboard, and its link shows a colleague the same agents', async () => {
  const page = await openAgents('')
  await page.getByRole('combobox', { name: 'Filter agents' }).fill('env=pr')
  await page.getByRole('option').first().filter({ hasText: 'prod' }).waitFor()
  await page.keyboard.press('ArrowDown')
  await page.keyboard.press('Enter')
  await sees(page, /^5 of \d+ agents match/)
  const colleague = await newTab(node)
  await open(colleague, page.url())
  expect(await colleague.locator('tbody a').allTextContents()).toEqual([1, 2, 3, 4, 5].map((n) => `web-0${n}`))
})

it('the agents that match are saved as CSV', async () => {
  const page = await openAgents('env=lab')
  const download = page.waitForEvent('download')
  await press(page, 'Export CSV')
  const lines = (await readFile(await (await download).path(), 'utf8')).trim().split('\r\n')
  expect(lines.map((line) => line.replace(/,.*,/, ' ')).sort()).toEqual(['Name Label env', 'lab-01 lab', 'lab-02 lab'])
})

it('j enters the list, and the selected agents get a label', async () => {
  const page = await openAgents('env=prod')
  for (const key of ['j', 'x', 'j', 'x']) await page.keyboard.press(key)
  await press(page, 'Label…')
  await page.getByLabel('Labels to add').fill('ring=canary')
  await press(page, 'Add labels')
  await sees(page, '2 of 2 agents labelled')
  await node.hasAgents(2, 'ring=canary, name in (web-01, web-02)')
  await press(page, 'Close')
  expect(await defects(page)).toEqual([])
})

it('the version of a collector filters the list, and a comparison of versions is completed', async () => {
  const page = await openAgents('')
  await page.getByRole('combobox', { name: 'Filter agents' }).fill('agent_version>=')
  await page.getByRole('option').first().filter({ hasText: '>=' }).click()
  await page.getByRole('button', { name: /^Remove agent_version>=/ }).waitFor()
  await open(page, '/agents')
  await page.getByRole('group', { name: 'Collector' }).getByRole('button').first().click()
  await page.getByRole('button', { name: /^Remove agent_version=/ }).waitFor()
})

it('rows are updated in place, even when they stop matching, and tabs share one stream', async () => {
  const page = await openAgents('env=lab')
  await open(await page.context().newPage(), '/groups')
  await page.bringToFront()
  await node.run('agents', 'label', 'lab-01', 'env=moved')
  await node.simulate('added', 1, '--label=env=lab')
  await sees(page, '1 new, refresh')
  await sees(page, /^moved$/)
  await until('one stream', () => relay.streams.size === 1)
  expect(await page.locator('tbody a').allTextContents()).toEqual(['lab-01', 'lab-02'])
  await button(page, '1 new, refresh').click()
  await sees(page, 'added-01')
})

it('a restart reaches exactly the selection while agents come and go, once, even if its answer is lost', async () => {
  const leaving = await node.simulate('leaving', 1, '--label=env=prod')
  const page = await openAgents('env=prod')
  await page.getByLabel('Select all on this page').check()
  await page.getByLabel('Select web-01').uncheck()
  await leaving.stop()
  await node.hasAgents(5, 'env=prod, state=connected')
  await button(page, 'Restart…').click()
  await sees(page, 'skipped:')
  await node.simulate('arriving', 2, '--label=env=prod')
  let recounts = 0
  page.on('request', (request) => (recounts += Number(request.url().includes('dry_run'))))
  relay.fail('lose-writes')
  await button(page, 'Restart 4 agents').click()
  await sees(page, 'The outcome is unknown')
  relay.fail(undefined)
  await button(page, 'Restart 4 agents').click()
  await sees(page, '4 of 4 agents restarted')
  expect(recounts).toBe(0)

  const { items } = await node.get('/dispatches')
  expect(items).toHaveLength(1)
  const names = []
  for (const { agent } of (await node.get(`/dispatches/${items[0].id}`)).deliveries)
    names.push((await node.get(`/agents/${agent}`)).name)
  expect(names.sort()).toEqual(['web-02', 'web-03', 'web-04', 'web-05'])
})

it.each([
  [503, 'The node answered 503'],
  [429, 'The node answered 429'],
  ['silent', 'The node does not answer'],
] as const)('if the API fails (%s), the page says so, keeps its rows and recovers', async (fault, message) => {
  const page = await openAgents('text=web')
  await sees(page, 'agents match')
  relay.fail(fault)
  await sees(page, message)
  expect(await page.locator('tbody tr').count()).toBe(5)
  relay.fail(undefined)
  await page.getByRole('alert').waitFor({ state: 'detached' })
})

it('the disconnected agents of a selection are forgotten', async () => {
  await node.simulate('staying', 1, '--label=env=old')
  await (await node.simulate('gone', 3, '--label=env=old')).stop()
  await node.hasAgents(1, 'env=old, state=connected')
  const page = await openAgents('env=old, state in (connected, disconnected, left)')
  for (const name of ['gone-01', 'staying-01']) await page.getByLabel(`Select ${name}`).check()
  await press(page, 'Forget…', 'Forget 1 agent')
  await sees(page, '1 of 1 agent forgotten')
  expect(await defects(page)).toEqual([])
  await press(page, 'Close')
  await page.reload()
  await page.getByLabel('Select gone-02').check()
  await press(page, 'Select all 3 matching')
  await page.getByLabel('Select gone-02').uncheck()
  await press(page, 'Forget…', 'Forget 1 agent')
  await sees(page, '1 of 1 agent forgotten')
  expect((await node.get('/agents?filter=env=old&sort=name')).items).toMatchObject([
    { name: 'gone-02' },
    { name: 'staying-01' },
  ])
  await node.run('agents', 'forget', 'gone-02')
})

it('an agent that has left is listed only on request', async () => {
  const pod = await node.simulate('pod', 1, '--label=env=pods', '--profile=supervisor')
  await node.hasAgents(1, 'env=pods, state=connected')
  await pod.stop()
  await node.hasAgents(1, 'env=pods, state=left')
  const page = await newTab(node)
  await open(page, '/agents?filter=env%3Dpods')
  await button(page, /^Left/).waitFor()
  await until('the list is empty', async () => !(await page.locator('tbody a').count()))
  await press(page, /^Left/)
  await page.getByRole('row', { name: /pod-01 Left/ }).waitFor()
})

it('a failed sign-out says so', async () => {
  const page = await openAgents('')
  await button(page, 'admin').click()
  relay.fail(503)
  await page.getByRole('menuitem', { name: 'Sign out' }).click()
  await sees(page, 'You may still be signed in')
})

it('the cluster page explains what a proxy hides', async () => {
  const page = await newTab(node)
  await page.route('/metrics', (route) => route.fulfill({ status: 404 }))
  await page.route('/health/ready', (route) => route.fulfill({ status: 503, body: 'No server is available' }))
  await open(page, '/admin/cluster')
  await sees(page, 'Metrics are hidden')
  await sees(page, 'The node answered 503')
})

it('the page catches up when a killed node is back', async () => {
  const page = await openAgents('text=web')
  await sees(page, 'agents match')
  await node.program.stop('SIGKILL')
  await sees(page, 'The node does not answer')
  node = await AmporaNode.serve([], node.directory)
  await node.run('agents', 'label', 'web-01', 'env=meanwhile')
  relay.upstream = node.url
  await sees(page, /^meanwhile$/)
  await page.getByText(/does not answer|updates are interrupted/).waitFor({ state: 'detached' })
})

const varint = (n: number): number[] => (n < 128 ? [n] : [(n & 127) | 128, ...varint(n >> 7)])

/** Encodes a length-delimited Protobuf field. */
function field(number: number, ...parts: (string | Buffer)[]) {
  const body = Buffer.concat(parts.map((part) => Buffer.from(part)))
  return Buffer.concat([Buffer.from([(number << 3) | 2, ...varint(body.length)]), body])
}

it('markup from an agent is shown as text, and a configuration of 5 MB in parts', async () => {
  const markup = '<img src=x onerror=alert(1)>'
  const uid = '01900000-0000-7000-8000-000000000001'
  const attribute = (key: string) => field(1, field(1, key), field(2, field(1, markup)))
  const configuration = `# ${markup} ${'-'.repeat(1_000)}\n`.repeat(5_000)
  // The UID, description, capabilities, health and effective configuration of an `AgentToServer`.
  const body = Buffer.concat([
    field(1, Buffer.from(uid.replaceAll('-', ''), 'hex')),
    field(3, ...['host.name', 'service.name', 'service.version', 'env', markup].map(attribute)),
    Buffer.from([4 << 3, ...varint(0x805)]),
    field(5, field(3, markup), field(6, field(1, markup), field(2, field(3, markup)))),
    field(6, field(1, field(1, field(2, field(1, configuration))))),
  ])
  await fetch(`http://${node.opampAddress}/v1/opamp`, {
    method: 'POST',
    headers: { 'Content-Type': 'application/x-protobuf' },
    body,
  })
  await node.hasAgents(1, 'state=unhealthy')
  const page = await newTab(node)
  const errors = watchErrors(page, node.url)
  for (const path of ['/', '/agents?labels=env', `/agents/${uid}?tab=timeline`, `/agents/${uid}`]) {
    await open(page, path)
    await sees(page, '<img src=x')
    expect(await page.locator('img, [onerror]').count()).toBe(0)
  }
  await page.getByRole('link', { name: 'Configuration', exact: true }).click()
  await sees(page, /^Show more \(\d{4} kB left/)
  expect(errors).toEqual([])
})

it('a change of many agents needs their number', async () => {
  const many = await node.simulate('many', 100, '--per-socket=50', '--label=env=many')
  for (const [version, group] of [
    [1, 'lower'],
    [2, 'upper'],
  ] as const) {
    await node.call('PUT', '/configurations/many', { files: [{ body: `version: ${version}` }] })
    const assignment = { plan: 'all-at-once', configuration: { name: 'many', version } }
    await node.call('PUT', `/groups/${group}`, { selector: 'env=many', priority: version, ...assignment })
    await node.hasAgents(100, `group=${group}, config_reason=current`)
  }
  const page = await newTab(node)
  await open(page, '/groups/upper')
  await press(page, 'Delete…')
  await sees(page, 'lower takes 100 agents from upper.')
  await page.getByLabel('Type 100 to confirm').fill('100')
  await press(page, 'Cancel')
  await press(page, 'Delete…')
  expect(await page.getByLabel('Type 100 to confirm').inputValue()).toBe('')
  await page.getByLabel('Type 100 to confirm').fill('10')
  expect(await button(page, 'Delete group').isDisabled()).toBe(true)
  await page.getByLabel('Type 100 to confirm').fill('100')
  await press(page, 'Delete group')
  await node.hasAgents(100, 'group=lower, config_reason=current')
  await many.stop()
  await node.call('DELETE', '/groups/lower')
})

it('1 000 groups are shown in parts and found by name', async () => {
  for (let first = 0; first < 1_000; first += 20)
    await Promise.all(
      Array.from({ length: 20 }, (_, n) =>
        node.call('PUT', `/groups/site-${first + n}`, { selector: `site=${first + n}` }),
      ),
    )
  const page = await newTab(node)
  await open(page, '/groups')
  await sees(page, 'Show more (950 left)')
  await page.getByLabel('Find a group').fill('site-999')
  await page.waitForURL('/groups?text=site-999')
  await sees(page, 'site-999')
})
