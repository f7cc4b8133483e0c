/** Parts and secrets, on the pages of groups, agents, configurations and secrets. */
import { beforeAll, expect, it } from 'vitest'
import { button, open, press, sees } from './chromium'
import { newTab } from './fixture'
import { AmporaNode, until } from './node'
import { defects } from './pages'

const EDGE = `receivers:
  otlp: {protocols: {grpc: {endpoint: "localhost:4317"}}}
exporters:
  otlphttp: {endpoint: "https://otlp.example.com", timeout: 5s}
service:
  pipelines:
    logs: {receivers: [otlp], exporters: [otlphttp]}
`
const exporter = (setting: string) => `exporters:\n  otlphttp:\n    ${setting}\n`

let node: AmporaNode
beforeAll(async () => {
  node = await AmporaNode.serve()
  await save('edge', EDGE)
})

const save = (name: string, body: string) =>
  node.call('PUT', `/configurations/${name}`, { files: [{ body, content_type: 'text/yaml' }] })

/** Creates a group of two agents that run `edge` with these parts, and returns the path of the first agent's page. */
async function group(name: string, ...parts: string[]) {
  await node.simulate(name, 2, `--label=team=${name}`)
  const assigned = { configuration: { name: 'edge' }, parts: parts.map((part) => ({ name: part })) }
  await node.call('PUT', `/groups/${name}`, { selector: `team=${name}`, plan: 'all-at-once', ...assigned })
  await node.hasAgents(2, `group=${name}, config_reason=current`)
  return `/agents/${(await node.get(`/agents?sort=name&filter=group%3D${name}`)).items[0].instance_uid}`
}

const partsOf = async (name: string) => (await node.get(`/groups/${name}`)).parts

it('a part conflicts until it overrides, and the merged file names it as the origin of its line', async () => {
  await save('patient', exporter('timeout: 9s'))
  await group('web')
  const page = await newTab(node)
  await open(page, '/groups/web')
  await press(page, 'Edit parts', 'Add a part')
  const row = page.getByRole('group', { name: 'Part 1' })
  await row.getByLabel('Configuration').selectOption('patient')
  await row.getByLabel('Selector').fill('host.name=web-02')
  await page.getByRole('alert').getByText('patient@1').waitFor()
  await row.getByLabel('Overrides').check()
  await sees(page, 'web rolls out revision 2 (added part patient')
  await sees(page, '1 agent will get another configuration')
  expect(await defects(page)).toEqual([])
  await press(page, 'Save parts')
  await page.getByRole('row', { name: 'patient@1 Overriding part host.name=web-02 1' }).waitFor()
  await node.hasAgents(2, 'group=web, config_reason=current')

  await press(page, 'Show the merged file')
  await page.getByRole('row', { name: 'timeout: 5s' }).waitFor()
  await page.getByLabel('Among').selectOption('host.name=web-02')
  await page.getByRole('row', { name: 'patient@1 3 timeout: 9s' }).waitFor()
})

it('one host gets debug logs for 30 minutes, and loses them early', async () => {
  const agent = await group('db')
  const page = await newTab(node)
  await open(page, `${agent}?tab=configuration`)
  await press(page, 'Add a part…', 'Create debug-logs')
  await sees(page, '1 agent will get another configuration')
  await press(page, 'Add for 30 min')
  await sees(page, 'It runs revision 1 as assigned')
  await page.getByRole('link', { name: 'debug-logs@1' }).waitFor()
  const [part] = await partsOf('db')
  expect(part).toMatchObject({ selector: 'name="db-01"', override: true })
  expect(Date.parse(part.until) - Date.now()).toBeGreaterThan(20 * 60_000)
  await press(page, 'End now…', 'End part')
  await page.getByRole('link', { name: 'debug-logs@1' }).waitFor({ state: 'detached' })
  await sees(page, 'It runs revision 1 as assigned')
})

it('a shared part is updated in one group and then in all, and an agent says which label it lacks', async () => {
  await save('shared', exporter('compression: gzip'))
  const [agent] = await Promise.all([group('eu', 'shared'), group('us', 'shared')])
  await save('shared', exporter('compression: zstd'))
  const page = await newTab(node)
  await open(page, '/configurations/shared?tab=users')
  await page.getByRole('row', { name: /^us .*1, older Part All members/ }).waitFor()
  await press(page, 'Roll out version 2…', /^Roll out$/)
  await page.waitForURL('/rollouts/*')
  await sees(page, 'compression: zstd')
  expect(await node.get('/groups/eu')).toMatchObject({ configuration: { name: 'edge', parts: ['shared@2'] } })

  await save('shared', exporter('headers: {rack: "${ampora:label.rack}"}'))
  await open(page, '/configurations/shared')
  await press(page, 'Update all groups…', 'Roll out to 2 groups')
  await page.waitForURL('/rollouts')
  expect([await partsOf('eu'), await partsOf('us')].flat().map(({ version }) => version)).toEqual([3, 3])
  await open(page, agent)
  await sees(page, 'The agent lacks the label rack.')
})

it('a secret is created, replaced by a rollout and deleted, and its key is exported', async () => {
  const page = await newTab(node)
  await open(page, '/configurations?tab=secrets')
  await press(page, 'New secret')
  await page.getByLabel('Name').fill('vendor')
  await page.getByLabel('Value').fill('the first value')
  await page.getByLabel('Hosts').fill('otlp.example.com')
  await press(page, 'Create secret')
  await press(page, 'Export key…', 'Show key')
  await sees(page, /^[\w+/]{43}=$/)
  await press(page, 'Close')
  await button(page, 'Export key…').waitFor({ state: 'detached' })

  await save('signed', exporter('headers: {x-vendor: "${ampora:secret.vendor}"}'))
  await open(page, `${await group('shop', 'signed')}?tab=configuration`)
  await sees(page, 'It runs revision 1 as assigned')
  // The second stage waits, so the rollout stays open.
  await node.call('PUT', '/groups/shop', { plan: { stages: [{ percent: 50, promotion: 'manual' }, { percent: 100 }] } })
  await open(page, '/configurations?tab=secrets')
  expect(await button(page, 'Delete vendor').getAttribute('aria-disabled')).toBe('true')
  await press(page, 'Change vendor')
  await page.getByLabel('New value').fill('the second value')
  await page.getByLabel('Revoke the old values').check()
  await sees(page, '2 agents will get another configuration')
  await sees(page, /shop rolls out revision 2 .*secret vendor/)
  await sees(page, /^opamp.auth is open.* the secret vendor/)
  expect(await defects(page)).toEqual([])
  await press(page, 'Save and roll out')
  await page.getByRole('row', { name: 'vendor 2 otlp.example.com shop' }).waitFor()
  await until('the dialog to close', async () => !(await page.content()).includes('the second value'))
  expect(await defects(page)).toEqual([])

  await page.getByRole('link', { name: 'Rollout to shop' }).click()
  await page.getByRole('heading', { name: /^shop revision 2: .*secret vendor/ }).waitFor()
  await sees(page, 'Agents get a new value of vendor')
  await open(page, '/rollouts?group=shop')
  await sees(page, /shop revision 2: .*secret vendor/)

  await node.call('DELETE', '/groups/shop')
  await open(page, '/configurations?tab=secrets')
  await press(page, 'Delete vendor', 'Delete secret')
  await sees(page, 'No secrets yet')
})
