/** Samples from a stock supervisor and collector, their replays, and volume. Each test builds on the one before. */
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { createServer, type AddressInfo } from 'node:net'
import { join, resolve } from 'node:path'
import type { Page } from 'playwright-core'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { stringify } from 'yaml'
import { button, open, press, sees, settle } from './chromium'
import { newTab, sharedTab } from './fixture'
import { AmporaNode, Program, TARGET, temporaryDirectory, until } from './node'
import { defects } from './pages'

const BIN = join(TARGET, 'interop/bin')
const TAB = '/groups/prod?tab=samples'
const ADDRESS = 'jo@example.org'

const edge = (port: number, ...more: string[]) => ({
  receivers: { otlp: { protocols: { http: { endpoint: `127.0.0.1:${port}` } } } },
  processors: {
    'filter/health': { logs: { log_record: ['body == "healthy"'] } },
    'transform/clean': { log_statements: ['delete_key(log.attributes, "path")'] },
    probabilistic_sampler: { sampling_percentage: 50 },
  },
  exporters: { debug: {} },
  service: {
    pipelines: {
      logs: { receivers: ['otlp'], processors: ['filter/health', ...more, 'transform/clean'], exporters: ['debug'] },
    },
  },
})

const attribute = (key: string, stringValue: string) => ({ key, value: { stringValue } })
const logsOf = (service: string, severityNumber: number, stringValue: string) => ({
  resource: { attributes: [attribute('service.name', service)] },
  scopeLogs: [
    { logRecords: Array(50).fill({ severityNumber, body: { stringValue }, attributes: [attribute('path', '/log')] }) },
  ],
})
/** One request fills a sample of 200 records. */
const LOGS = JSON.stringify({
  resourceLogs: [
    logsOf('search', 5, 'cache lookup finished'),
    logsOf('probe', 9, 'healthy'),
    logsOf('checkout', 9, `receipt sent to ${ADDRESS}`),
    logsOf('payments', 17, 'upstream timed out'),
  ],
})

let node: AmporaNode
let page: Page
let port: number
let traffic: NodeJS.Timeout | undefined
let replays = 0

beforeAll(async () => {
  node = await AmporaNode.serve(['opamp.auth=open', `replay.collectors=${BIN}/common/otelcol`])
  const probe = createServer().listen(0, '127.0.0.1')
  await once(probe, 'listening')
  port = (probe.address() as AddressInfo).port
  probe.close()
  for (const file of [edge(port), edge(port, 'probabilistic_sampler')])
    await node.call('PUT', '/configurations/edge', { files: [{ body: stringify(file) }] })
  const configuration = { name: 'edge', version: 1 }
  await node.call('PUT', '/groups/prod', { selector: '*', configuration, plan: 'all-at-once', flow: 'on' })
  page = await sharedTab(node)
  page.on('request', (request) => (replays += Number(request.url().endsWith('/replays'))))
})
afterAll(() => clearInterval(traffic))

function startSupervisor() {
  const directory = temporaryDirectory()
  const file = {
    server: { endpoint: `ws://${node.opampAddress}/v1/opamp` },
    capabilities: { accepts_remote_config: true, reports_available_components: true },
    agent: {
      executable: resolve('../../../../tests/interop/data_gate/otelcol-reporting.sh'),
      env: { OTELCOL_DIR: `${BIN}/common`, OTEL_METRIC_EXPORT_INTERVAL: '1000' },
      bootstrap_timeout: '2m',
      config_apply_timeout: '2s',
    },
    storage: { directory: './supervisor-store' },
  }
  writeFileSync(join(directory, 'config.yaml'), stringify(file))
  new Program(['--config', 'config.yaml'], `${BIN}/opampsupervisor`, directory)
}

function startTraffic() {
  const request = { method: 'POST', headers: { 'Content-Type': 'application/json' }, body: LOGS }
  // The port is closed while the collector restarts.
  traffic = setInterval(() => fetch(`http://127.0.0.1:${port}/v1/logs`, request).catch(() => {}), 500)
}

const records = () => page.getByRole('list', { name: 'Records' })

it('an administrator turns samples on, and watches the first one arrive', async () => {
  await open(page, TAB)
  await sees(page, 'restarts up to three collectors once')
  await press(page, 'Turn on samples…', /^Turn on$/)
  await sees(page, 'No agent has a standing tap')
  startSupervisor()
  await until('the tap', async () => (await node.get('/groups/prod/samples')).taps[0]?.installed)

  await press(page, 'Take a sample…')
  await page.getByLabel('Most records').selectOption('200')
  await sees(page, 'No collector restarts.')
  await press(page, /^Take sample$/)
  await sees(page, '0 of 200 log records have arrived')
  startTraffic()
  await sees(page, /^50 of 150 records reach debug with an e-mail address/)
  expect(replays).toBe(1)
})

it('the steps show masked records, and only a choice or the Enter key replays them', async () => {
  await press(page, /^filter\/health/)
  await sees(page, 'drops 50 of 200 records')
  await sees(page, 'Dropped by filter/health')
  await press(page, /^transform\/clean/)
  await page.getByRole('row', { name: /Removed attributes\. ?path 1 value 150/ }).waitFor()
  await page.getByLabel('Filter records').pressSequentially('receipt')
  await page.keyboard.press('Enter')
  await sees(page, 'of 50 records.')
  await records().getByRole('cell', { name: 'receipt sent to masked e-mail address' }).first().waitFor()
  expect(await page.content()).not.toContain(ADDRESS)
  expect(page.url()).toMatch(/\?tab=samples&sample=\w+&step=transform%2Fclean&pipeline=logs$/)
  expect(await defects(page)).toEqual([])

  // Every write refreshes the page, and so does its event.
  await node.call('PUT', '/groups/prod', { priority: 7 })
  await page.waitForResponse('**/groups/prod/samples')
  expect(replays).toBe(4)

  const saved = page.waitForEvent('download')
  await press(page, 'Save as a test…', 'Download')
  const lines = readFileSync(await (await saved).path(), 'utf8')
  expect(lines).toContain('upstream timed out')
  expect(lines).not.toContain(ADDRESS)
})

it('a comparison names the sampler that would drop everything', async () => {
  await page.getByText('Compare with edge@2').click()
  await sees(page, /^edge@2 drops 150 of the 150 records that revision 1 delivers/)
  await sees(page, 'probabilistic_sampler drops all 150 records without a trace ID')
  await page.getByRole('row', { name: /payments.*Nothing arrives any more 50 0/ }).waitFor()
  await sees(page, 'Dropped by probabilistic_sampler')
  expect(await defects(page)).toEqual([])
})

it('a saving opens as a draft, which is tried as a part and is not saved', async () => {
  await press(page, 'Find savings', 'Show the part drop-debug-search…', 'Open in the editor')
  await page.locator('.cm-line', { hasText: 'filter/drop-debug-search:' }).waitFor()
  await sees(page, 'No problems found')
  await page.getByText('Try on a sample').click()
  await sees(page, /^The draft drops 50 of the 150 records/)
  await sees(page, 'Dropped by filter/drop-debug-search')
  expect((await node.get('/configurations')).items).toHaveLength(1)
})

it('the replay of a change becomes its expected drop, and its approver sees it', async () => {
  await node.call('PUT', '/groups/prod', { approval: 'always' })
  await open(page, '/configurations/edge')
  await press(page, 'Roll out version 2')
  const verdict = /^Revision 2 drops 150 of the 150 records/
  await page.getByRole('list', { name: 'Replay' }).getByRole('img', { name: 'Warning' }).waitFor()
  await page.getByLabel('Tell the data gate to expect a drop of 100 % of logs').check()
  await settle(page)
  await page.getByLabel('Comment').fill('Costs')
  // Only an intercepted request shows its body.
  await page.route('**/api/v1/groups/prod*', (route) => route.continue())
  const sent = page.waitForRequest((it) => it.method() === 'PUT' && !it.url().includes('dry_run'))
  await press(page, 'Request approval')
  expect((await sent).postDataJSON().expected_drop).toEqual({ logs: 100 })
  await page.waitForURL('/rollouts/requests/*')
  await sees(page, verdict)
})

it('a saving is rolled out with its expected drop, and a mask one-way', async () => {
  for (const [name, drop, oneWay] of [
    ['drop-debug-search', { logs: 34 }, null],
    ['mask-email-addresses', undefined, 'true'],
  ] as const) {
    await open(page, TAB)
    await press(page, 'Find savings', `Show the part ${name}…`, 'Save and roll out…')
    await sees(page, 'Collector 0.164.0 accepts the settings of prod')
    await page.getByLabel('Comment').fill('Costs')
    const sending = page.waitForRequest((it) => it.method() === 'PUT' && !it.url().includes('dry_run'))
    await press(page, 'Request approval')
    const sent = await sending
    expect(sent.postDataJSON().parts).toEqual([{ name }])
    expect(sent.postDataJSON().expected_drop).toEqual(drop)
    expect(new URL(sent.url()).searchParams.get('one_way')).toBe(oneWay)
    await page.waitForURL('/rollouts/requests/*')
  }
})

it('a viewer sees counts and no record', async () => {
  const { token } = await node.call('POST', '/tokens', { name: 'vic', role: 'viewer' })
  const viewer = await newTab({ url: node.url, token })
  await open(viewer, TAB)
  await sees(viewer, 'A viewer sees only counts')
  await sees(viewer, /^200 records, /)
  expect(await viewer.getByRole('list', { name: 'Records' }).count()).toBe(0)
})

it('volume is off, and then has rows that say which sizes are rough or unknown', async () => {
  await node.call('PUT', '/groups/lab', { selector: 'env=lab', priority: 1 })
  await open(page, '/flow?signal=logs')
  await press(page, 'Turn on volume…')
  await page.getByRole('dialog').getByLabel('Group', { exact: true }).selectOption('lab')
  await press(page, /^Turn on$/)
  await sees(page, 'lab has no figures yet')
  await sees(page, 'On in 1 of 2 groups')
  // Real figures take more than a minute.
  const row = { destination: 'logs.example.com', signal: 'logs', groups: ['lab'], records_per_second: 20, share: 0.5 }
  await page.route('**/api/v1/volume?*', async (route) => {
    const items = route.request().url().includes('by=destination')
      ? [{ ...row, service: null, namespace: null, workload: null, bytes_per_second: null, rough: false }]
      : [
          {
            ...row,
            service: null,
            namespace: 'shop',
            workload: 'search',
            incomplete: true,
            bytes_per_second: 4_200,
            rough: true,
          },
        ]
    await route.fulfill({ json: { ...(await (await route.fetch()).json()), items } })
  })
  await open(page, '/flow?signal=logs&by=destination')
  await page.getByRole('row', { name: /^logs.example.com lab 20\/s not measured/ }).waitFor()
  await page.getByLabel('Volume by').getByText('Workload').click()
  await page
    .getByRole('row', { name: /^shop search logs.example.com lab at least 20\/s about 4.2\skB\/s 50\s%/ })
    .waitFor()
  await sees(page, 'Bytes are uncompressed OTLP protobuf')
  expect(await defects(page)).toEqual([])
})

it('the page of a rollout shows what its revision has saved', async () => {
  await node.call('PUT', '/groups/lab', { selector: 'env=lab', priority: 1, configuration: { name: 'edge' } })
  await page.route('**/api/v1/groups/lab/revisions', async (route) => {
    const json = await (await route.fetch()).json()
    const [before, after] = [8_000, 4_000].map((bytes) => ({ records_per_second: 40, bytes_per_second: bytes }))
    json.items[0].volume = { before, after, measure: 'OTLP', summary: 'half the bytes' }
    await route.fulfill({ json })
  })
  await open(page, '/rollouts')
  await page.getByRole('link', { name: /^lab/ }).first().click()
  await page.waitForURL(/rollouts\/\d+/)
  await sees(page, /^Half the bytes.*from 8.*kB\/s to 4.*kB\/s/)
})

it('the settings of a group switch samples, and take volume away with flow', async () => {
  await page.unrouteAll({ behavior: 'ignoreErrors' })
  await open(page, '/groups/lab')
  await press(page, 'Edit…')
  expect(await page.getByLabel(/^Volume:/).isChecked()).toBe(true)
  await page.getByLabel(/^Flow:/).uncheck()
  await page.getByLabel(/^Samples:/).check()
  await press(page, /^Save$/)
  await page.getByRole('dialog').waitFor({ state: 'detached' })
  expect(await node.get('/groups/lab')).toMatchObject({ flow: 'off', volume: 'off', samples: 'on' })
})

it('a file without receivers is rolled out as a part, and replaces nothing', async () => {
  await node.call('PUT', '/configurations/cut', { files: [{ body: stringify({ processors: { batch: {} } }) }] })
  await open(page, '/configurations/cut')
  await press(page, 'Roll out version 1…')
  await page.getByRole('dialog').getByLabel('Group', { exact: true }).selectOption('prod')
  await sees(page, /^as a part/)
})

it('a refusal names the component that the collector lacks', async () => {
  const body = stringify({
    ...edge(port),
    exporters: { debug: {}, splunk_hec: { token: '${env:T}', endpoint: 'https://a' } },
  })
  await node.call('PUT', '/configurations/wide', { files: [{ body }] })
  await open(page, '/configurations/wide')
  await press(page, 'Roll out version 1…')
  await page.getByRole('dialog').getByLabel('Group', { exact: true }).selectOption('prod')
  await sees(page, 'This change cannot be made')
  expect(await page.getByRole('dialog').getByRole('alert').innerText()).toContain('splunk_hec')
})

it('a restart loses the sample, and a node without a collector shows only what was tapped', async () => {
  await node.program.stop('SIGKILL')
  node = await AmporaNode.serve(['opamp.auth=open', `opamp.listen=${node.opampAddress}`], node.directory)
  page = await newTab(node)
  await open(page, TAB)
  await sees(page, 'The records of this sample are lost')
  await press(page, 'Delete sample…', /^Delete$/)
  await sees(page, 'The group has no sample')

  // This collector has a standing tap, so the cost of a temporary one is made up.
  await node.hasAgents(1, 'state=connected')
  await page.route('**/samples?dry_run=true', async (route) =>
    route.fulfill({ json: { ...(await (await route.fetch()).json()), cost: '1 agent gets a temporary tap' } }),
  )
  await press(page, 'Take a sample…')
  await page.getByLabel('Most records').selectOption('200')
  await sees(page, '1 agent gets a temporary tap.')
  const sent = page.waitForRequest((it) => it.method() === 'POST' && it.url().endsWith('/samples'))
  await press(page, 'Restart and take sample')
  expect((await sent).postDataJSON().allow_restarts).toBe(true)

  await sees(page, /^ampora samples replay [0-9a-f]{8} --collector PATH$/)
  // The tap cuts the running traffic into batches of 500, so the sample may begin in the middle of a request.
  await records()
    .getByText(/cache lookup finished|receipt sent to/)
    .first()
    .waitFor()
  await sees(page, 'These are the first 10 of 200 records.')
  await page.getByLabel('Only with personal data').check()
  await sees(page, /These are the first 10 of (50|100) records/)
  await records().getByText('receipt sent to').first().waitFor()
  expect(await button(page, 'Find savings').count()).toBe(0)
})
