/** Two hosts with `ampora-supervisor`, whose collector is upgraded in the browser. Only one trusts the key. */
import { writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { expect, it } from 'vitest'
import { stringify } from 'yaml'
import { button, open, sees } from './chromium'
import { newTab } from './fixture'
import { AMPORA, AmporaNode, Program, TARGET, temporaryDirectory } from './node'
import { defects } from './pages'

const COLLECTOR = join(TARGET, 'interop/bin/otelcol-quiet')
const FILES = {
  receivers: { nop: {} },
  exporters: { nop: {} },
  service: { pipelines: { logs: { receivers: ['nop'], exporters: ['nop'] } } },
}

async function startHost(node: AmporaNode, name: string) {
  const directory = temporaryDirectory()
  await node.run('admin', 'packages', 'keygen', join(directory, 'key.pem'))
  const description = { non_identifying_attributes: { 'host.name': name } }
  const settings = {
    server: { endpoint: `ws://${node.opampAddress}/v1/opamp` },
    capabilities: { accepts_remote_config: true },
    agent: { executable: COLLECTOR, config_apply_timeout: '1s', description },
    storage: { directory: 'store' },
  }
  writeFileSync(join(directory, 'config.yaml'), stringify(settings))
  const options = ['--config=config.yaml', '--trust=key.pub', '--allow-root', '--allow-writable-keys']
  new Program(['run', ...options], join(dirname(AMPORA), 'ampora-supervisor'), directory)
  return directory
}

it('shows the download of a collector, and an error with its remedy', async () => {
  const node = await AmporaNode.serve(['packages.bytes_per_second=100000'])
  const [trusting] = await Promise.all(['web-1', 'web-2'].map((name) => startHost(node, name)))
  const [file, key] = ['otelcol', 'key.pem'].map((name) => join(trusting!, name)) as [string, string]
  writeFileSync(file, `#!/bin/sh\nexec ${COLLECTOR} "$@"\n#${'x'.repeat(1_200_000)}\n`)
  const platform = `linux-${process.arch === 'x64' ? 'amd64' : process.arch}`
  await node.run('admin', 'packages', 'put', file, '--key', key, '--as', 'otelcol@0.164.0', '--platform', platform)
  await node.call('POST', '/configurations/edge/versions', { files: [{ body: stringify(FILES) }] })
  await node.call('PUT', '/groups/prod', { selector: '*', plan: 'all-at-once', configuration: { name: 'edge' } })
  await node.hasAgents(2, 'config_reason=current')

  const page = await newTab(node)
  await open(page, '/groups/prod')
  await button(page, 'Edit collector').click()
  await page.getByRole('dialog').getByLabel('Collector', { exact: true }).selectOption('otelcol@0.164.0')
  await sees(page, '2 agents of prod will download otelcol@0.164.0')
  await button(page, /^Roll out$/).click()
  await page.getByRole('progressbar', { name: 'Download of web-1' }).waitFor()
  await sees(page, 'Failed: the host does not trust the package')
  await sees(page, 'Upload the file again with a key that the host trusts')
  expect(await defects(page)).toEqual([])
  await page.getByRole('link', { name: 'Running 1' }).waitFor()

  await page.getByRole('link', { name: 'web-2' }).click()
  await sees(page, "none of the host's keys has signed the package")
  await open(page, '/admin/packages')
  await sees(page, /linux-\w+, 1\.1\d*\sMiB, on 1 node/)
})
