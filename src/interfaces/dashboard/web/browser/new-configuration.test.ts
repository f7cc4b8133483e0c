/** A first configuration from starter parts. */
import { expect, it } from 'vitest'
import { open, press, sees } from './chromium'
import { newTab } from './fixture'
import { AmporaNode } from './node'
import { defects } from './pages'

const KEY = 'Bearer swordfish-4711'

it('sources and a destination become a configuration, and the key a secret that replaces none', async () => {
  const node = await AmporaNode.serve()
  await node.call('PUT', '/secrets/taken-otlp', { value: 'an earlier value' })
  const page = await newTab(node)
  const bodies: string[] = []
  page.on('request', (request) => request.url().includes('/secrets/') || bodies.push(request.postData() ?? ''))
  const part = (name: string) => page.getByRole('group', { name })
  await open(page, '/configurations')
  await press(page, 'New configuration')
  await part('Pod logs').getByRole('checkbox').check()
  await part('Prometheus remote write').getByRole('checkbox').check()
  await part('Prometheus remote write').getByLabel('Endpoint').fill('https://prometheus.example/write')
  await sees(page, 'No chosen destination takes the logs of pod-logs')

  await part('Prometheus remote write').getByRole('checkbox').uncheck()
  await part('OTLP over gRPC').getByRole('checkbox').check()
  await part('OTLP over gRPC').getByLabel('Endpoint').fill('otlp.example:4317')
  await part('OTLP over gRPC').getByLabel('CA file (optional)').fill('/etc/ca.pem')
  await part('OTLP over gRPC').getByLabel('Key').fill('short')
  await page.getByLabel('Name', { exact: true }).fill('pods')
  await press(page, 'Create configuration')
  await sees(page, 'The key for OTLP over gRPC was refused: a value must have 8 to')
  expect(await part('OTLP over gRPC').getByLabel('Key').getAttribute('aria-invalid')).toBe('true')
  await part('OTLP over gRPC').getByLabel('Key').fill(KEY)
  await page.getByLabel('Name', { exact: true }).fill('taken')
  await press(page, 'Create configuration')
  await sees(page, 'The secret taken-otlp exists')

  await page.getByLabel('Name', { exact: true }).fill('pods')
  await sees(page, '${ampora:secret.pods-otlp}')
  expect(await defects(page)).toEqual([])
  const comment = page.getByLabel('the file', { exact: true }).getByText('# Data waits on the disk')
  const starts = await comment.evaluate((line) => {
    const range = document.createRange()
    range.setStart(line.firstChild!, line.textContent.indexOf('#'))
    range.setEnd(line.firstChild!, line.textContent.trimEnd().length)
    return [...range.getClientRects()].map(({ left }) => left)
  })
  // The rest of a wrapped line does not start to the left of its first word.
  expect(starts.length).toBeGreaterThan(1)
  expect(Math.min(...starts)).toBe(starts[0])
  const shown = await page.getByLabel('the file', { exact: true }).textContent()
  await press(page, 'Create configuration')
  await page.waitForURL('**/configurations/pods')
  expect((await node.get('/configurations/pods/versions/1?raw=true')).files[0].body).toBe(shown)
  expect((await node.get('/secrets')).items).toMatchObject([
    { name: 'pods-otlp', hosts: ['otlp.example'] },
    { name: 'taken-otlp', version: 1 },
  ])
  expect(bodies.join()).not.toContain(KEY)
  expect(shown).toContain('/etc/ca.pem')
})

it('a configuration is rolled out to a new group', async () => {
  const node = await AmporaNode.serve()
  await node.simulate('web', 2, '--label=env=prod')
  await node.call('PUT', '/configurations/edge', { files: [{ body: 'receivers: {otlp: {}}' }] })
  const page = await newTab(node)
  await open(page, '/configurations/edge')
  await press(page, 'Roll out version 1…')
  await page.getByLabel('Selector').fill('env=prod')
  await sees(page, 'The group will have 2 agents')
  expect(await defects(page)).toEqual([])
  await press(page, /^Roll out$/)
  await page.waitForURL('/groups/edge')
  const configuration = { name: 'edge', version: 1 }
  expect(await node.get('/groups/edge')).toMatchObject({ selector: 'env=prod', flow: 'on', configuration })

  await open(page, '/configurations/edge')
  await press(page, 'Roll out version 1…')
  await page.getByRole('dialog').getByLabel('Group', { exact: true }).selectOption('a new group')
  await sees(page, 'This name is in use')
})
