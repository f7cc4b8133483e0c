/** A stock supervisor and collector, connected by the instructions and managed in the browser. */
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { createServer, type AddressInfo } from 'node:net'
import { join } from 'node:path'
import type { Page } from 'playwright-core'
import { beforeAll, expect, it } from 'vitest'
import { parse, stringify } from 'yaml'
import { button, open, sees, write, showOptions } from './chromium'
import { newTab } from './fixture'
import { AmporaNode, Program, TARGET, temporaryDirectory, until } from './node'

const COLLECTOR = join(TARGET, 'interop/bin/otelcol-quiet')
const SUPERVISOR = join(TARGET, 'interop/bin/opampsupervisor')

let node: AmporaNode
beforeAll(async () => {
  node = await AmporaNode.serve([
    'opamp.auth=token',
    'rollout.block_after_failures=1',
    'rollout.confirm_timeout_seconds=600',
  ])
})

const listeningOn = (port: number) => ({
  receivers: { otlp: { protocols: { http: { endpoint: `127.0.0.1:${port}` } } } },
  exporters: { debug: {} },
  service: { pipelines: { traces: { receivers: ['otlp'], exporters: ['debug'] } } },
})

function start(executable: string, configuration: object) {
  const directory = temporaryDirectory()
  writeFileSync(join(directory, 'config.yaml'), stringify(configuration))
  return new Program(['--config', 'config.yaml'], executable, directory)
}

async function addSupervisor(page: Page) {
  await button(page, 'Add agents').click()
  await button(page, 'Create enrollment token').click()
  const line = await page.locator('pre', { hasText: 'echo amp_' }).innerText()
  const [, token, url] = /^echo (\S+) .* --url (\S+) /.exec(line)!
  // The line itself would change /etc, and needs systemd.
  const host = temporaryDirectory()
  const paths = ['--supervisor-config=config.yaml', '--storage-dir=store', `--collector=${COLLECTOR}`]
  const enroll = new Program(['enroll', `--url=${url}`, '--token-file=-', ...paths], undefined, host)
  enroll.child.stdin!.end(token)
  await enroll.prints(/has a secret/)
  const file = parse(readFileSync(join(host, 'config.yaml'), 'utf8'))
  // The collector must start within these times, also on a busy machine.
  Object.assign(file.agent, { bootstrap_timeout: '2m', config_apply_timeout: '10s' })
  await sees(page, 'Waiting for the first agent')
  start(SUPERVISOR, file)
  await page
    .getByRole('dialog')
    .locator('p', { hasText: / connected$/ })
    .getByRole('link')
    .click()
}

async function rollOut(page: Page, version: number, port: number) {
  await open(page, '/configurations/edge/edit')
  await write(page, JSON.stringify(listeningOn(port)))
  await button(page, `Save version ${version}`).click()
  await button(page, `Roll out version ${version}`).click()
  await page.getByRole('dialog').getByLabel('Group', { exact: true }).selectOption('everyone')
  await showOptions(page)
  await page.getByLabel('Plan', { exact: true }).selectOption('All at once')
  await sees(page, '1 agent will get another configuration at once')
  await button(page, /^Roll out$/).click()
  await sees(page, `everyone revision ${version}`)
}

it('an operator adds an agent, sees it take a revision, and retries the next after a gate has blocked it', async () => {
  const { token } = await node.call('POST', '/tokens', { name: 'ada', role: 'operator' })
  const agent = await newTab({ url: node.url, token })
  await open(agent, '/')
  await addSupervisor(agent)
  await sees(agent, 'Unmanaged: in no group')
  await sees(agent, 'Own secret')
  const agentUrl = agent.url()

  const page = await agent.context().newPage()
  await open(page, '/groups')
  await button(page, 'New group').click()
  await page.getByLabel('Name').fill('everyone')
  await page.getByLabel('Selector').fill('*')
  await button(page, 'Create group').click()
  await sees(agent, 'everyone assigns no configuration')

  await rollOut(page, 1, 0)
  await sees(agent, 'Up to date')
  await sees(agent, /^debug$/)

  // The collector fails while its port is taken.
  const occupant = createServer().listen(0, '127.0.0.1').unref()
  await once(occupant, 'listening')
  const { port } = occupant.address() as AddressInfo
  await rollOut(page, 2, port)
  await open(page, '/groups/everyone')
  await sees(page, 'Revision 2 is blocked')
  await sees(agent, 'Blocked: a gate has stopped the new revision of everyone')
  await page.getByRole('row', { name: /^Revision 1 .* In use 1 / }).waitFor()

  occupant.close()
  await button(page, 'Retry…').click()
  await button(page, /^Retry$/).click()
  await sees(agent, 'Up to date')
  await until(
    'the receiver',
    async () => (await fetch(`http://127.0.0.1:${port}/v1/traces`).catch(() => null))?.status === 405,
  )

  await button(agent, 'Adopt…').click()
  await agent.getByRole('dialog').getByLabel('Name').fill('adopted')
  await button(agent, 'Create configuration').click()
  await button(agent, 'Roll out version 1').waitFor()
  const { files } = await node.get('/configurations/adopted/versions/1')
  expect(parse(files[0].body).exporters).toEqual({ debug: expect.toBeOneOf([{}, null]) })

  await agent.goto(agentUrl)
  await button(agent, 'Revoke…').click()
  await button(agent, 'Revoke agent').click()
  await sees(agent, /^Revoked$/)
  await button(agent, 'Allow again…').waitFor()
})

it('`ampora agents onboard` prints a working configuration and waits for the agent', async () => {
  const onboard = new Program([
    'agents',
    'onboard',
    '--kind=extension',
    '--label=site=oslo',
    '--data-dir',
    node.directory,
  ])
  const { extensions, service } = parse(await onboard.prints(/^extensions:.*# 3/ms))
  // The text reads the UID from a file below /etc, which this test must not write.
  extensions.opamp.instance_uid = service.telemetry.resource['service.instance.id'] = crypto.randomUUID()
  // The first reader listens on a fixed port.
  service.telemetry.metrics.readers.shift()
  const base = listeningOn(0)
  start(COLLECTOR, { ...base, extensions, service: { ...base.service, ...service } })
  const uid = await onboard.prints(/(?<=connected as )[\w-]{36}/)
  await node.hasAgents(1, `server.site=oslo, text=${uid}`)
})
