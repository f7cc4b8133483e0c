/** The switcher and *All clusters*, with two real clusters. */
import { expect, it } from 'vitest'
import { button, open, press, sees, settle } from './chromium'
import { newTab } from './fixture'
import { AmporaNode, until } from './node'
import { defects } from './pages'

it('shows all clusters, steers a rollout in another one, and names one that is away', async () => {
  const [eu, us] = await Promise.all([AmporaNode.serve(), AmporaNode.serve()])
  const { token } = await eu.call('POST', '/regions/invitations', { name: 'us-1', grant: 'rollouts' })
  await us.call('POST', '/regions', { name: 'eu-1', token })
  await Promise.all([eu.simulate('paris', 2), us.simulate('austin', 1)])
  await eu.call('PUT', '/groups/prod', { selector: '*' })
  await us.call('PUT', '/configurations/edge', { files: [{ body: 'receivers: {otlp: {}}' }] })
  const stages = [{ percent: 50, promotion: 'manual' }, { percent: 100 }]
  const plan = { region: 'eu-1', group: 'prod', configuration: { name: 'edge' }, stages, max_affected: 2 }
  const { id } = await us.call('POST', '/rollouts', plan)

  const page = await newTab(us)
  await open(page, '/agents')
  await press(page, /Switch cluster/)
  await page.getByRole('menuitem', { name: 'All clusters' }).click()
  await page.getByRole('row', { name: /paris-01.*eu-1/ }).waitFor()
  await page.getByRole('row', { name: /austin-01.*us-1/ }).waitFor()
  await settle(page)
  expect(await defects(page)).toEqual([])

  await page.getByRole('link', { name: 'Rollouts' }).click()
  await page.getByRole('link', { name: /^prod revision 1: .*us-1.edge@1/ }).click()
  await page.waitForURL(`/clusters/eu-1/rollouts/${id}`)
  await press(page, 'Pause')
  await until('the pause', async () => (await eu.get(`/rollouts/${id}`)).state === 'paused')
  await button(page, 'Resume…').waitFor()

  await eu.program.stop('SIGKILL')
  await sees(page, /eu-1 stopped answering/)
})
