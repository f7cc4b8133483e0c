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
  await part('OTLP over gRPC').getByLabel('Key').fill(KEY)
  await page.getByLabel('Name', { exact: true }).fill('taken')
  await press(page, 'Create configuration')
  await sees(page, 'The secret taken-otlp exists')

  await page.getByLabel('Name', { exact: true }).fill('pods')
  await sees(page, '${ampora:secret.pods-otlp}')
  expect(await defects(page)).toEqual([])
  const shown = await page.getByLabel('the file', { exact: true }).textContent()
  await press(page, 'Create configuration')
  await page.waitForURL('**/configurations/pods')
  expect((await node.get('/configurations/pods/versions/1?raw=true')).files[0].body).toBe(shown)
  expect((await node.get('/secrets')).items).toMatchObject([
    { name: 'pods-otlp', hosts: ['otlp.example'] },
    { name: 'taken-otlp', version: 1 },
  ])
  expect(bodies.join()).not.toContain(KEY)
})
