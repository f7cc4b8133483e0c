/** The credential of an agent, and the rules that admit agents. */
import { expect, it } from 'vitest'
import { open, press, sees } from './chromium'
import { newTab } from './fixture'
import { watchErrors } from './inspect'
import { AmporaNode } from './node'
import { defects } from './pages'

it('an agent that enrolls with the token of Add agents is revoked and allowed again', async () => {
  const node = await AmporaNode.serve(['opamp.auth=token'])
  const page = await newTab(node)
  const errors = watchErrors(page, node.url)
  await open(page, '/')
  await press(page, 'Add agents')
  await page.getByText('Client library').click()
  await page.getByText('Each host exchanges it').waitFor({ state: 'detached' })
  await page.getByLabel('Forget a disconnected agent').selectOption('After 10 min')
  await press(page, 'Create enrollment token')
  await sees(page, 'Shown only once')
  expect((await node.get('/enrollment-tokens')).items).toMatchObject([{ forget_after_seconds: 600 }])
  const token = await page.getByRole('dialog').locator('pre').first().innerText()
  expect(await defects(page)).toEqual([])

  await node.simulate('web', 1, `--enrollment-token=${token.trim()}`)
  await open(page, `/agents/${(await node.get('/agents')).items[0].instance_uid}`)
  expect(await defects(page)).toEqual([])
  await press(page, 'Revoke…', 'Revoke agent')
  await node.hasAgents(0, 'state=connected')
  await press(page, 'Allow again…', 'Allow agent')
  await sees(page, 'Revoke…')
  expect(errors).toEqual([])
})

it('Add agents shows the recipes for Kubernetes, and says how to name a cluster that Ampora does not run in', async () => {
  const page = await newTab(await AmporaNode.serve(['opamp.auth=token']))
  await open(page, '/')
  await press(page, 'Add agents')
  await page.getByRole('dialog').getByText('Kubernetes', { exact: true }).click()
  await sees(page, 'kind: DaemonSet')
  await sees(page, 'no enrollment rule admits them')
  await page.locator('[data-tone=warn] code', { hasText: '--cluster NAME --issuer URL' }).waitFor()
  const recipe = (await page.getByRole('radiogroup', { name: 'Recipe' }).boundingBox())!
  expect((await page.getByLabel('Values for Helm').boundingBox())!.x).toBeGreaterThan(recipe.x + recipe.width + 8)
  await page.getByText('Gateway', { exact: true }).click()
  await page.getByLabel('Values for Helm').check()
  await sees(page, 'mode: deployment')
  expect(await defects(page)).toEqual([])
})

it('the rule of a recipe forgets its pods after the chosen time', async () => {
  const node = await AmporaNode.serve(['opamp.auth=token'])
  const page = await newTab(node)
  // A node in Kubernetes knows the issuer by itself.
  await page.route('**/onboarding/kubernetes?*', (route) =>
    route.continue({ url: `${route.request().url()}&issuer=https://k8s.example` }),
  )
  await open(page, '/admin/enrollment')
  await press(page, 'Add agents')
  await page.getByRole('dialog').getByText('Kubernetes', { exact: true }).click()
  await sees(page, '--forget-after=3600s')
  await page.getByLabel('Forget a disconnected agent').selectOption('After 1 d')
  await sees(page, '--forget-after=86400s')
  await press(page, 'Create enrollment rule')
  await sees(page, 'admits these pods')
  await open(page, '/admin/enrollment')
  await sees(page, 'forgets agents after 1 d')
})
