/** The page of a group, and the effect that its dialogs show. */
import { expect, it } from 'vitest'
import { open, press, sees, showOptions } from './chromium'
import { newTab } from './fixture'
import { AmporaNode, until } from './node'
import { defects } from './pages'

it('a plan is saved and then skipped, and a new group says whose agents it takes', async () => {
  const node = await AmporaNode.serve()
  await node.simulate('web', 2, '--label=env=prod')
  await node.call('PUT', '/configurations/edge', { files: [{ body: 'receivers: {otlp: {}}' }] })
  await node.call('PUT', '/groups/prod', { selector: 'env=prod', variables: { site: 'oslo', api_key: 'hunter2' } })
  const page = await newTab(node)
  await open(page, '/groups')
  await page.getByRole('link', { name: 'prod', exact: true }).click()
  await sees(page, 'oslo')
  expect(await page.content()).not.toContain('hunter2')
  await press(page, 'Edit variables')
  const variables = page.getByRole('textbox', { name: 'Variables' })
  expect(await variables.inputValue()).toBe('api_key=[REDACTED]\nsite=oslo')
  await press(page, 'Show and edit the values')
  await variables.fill((await variables.inputValue()).replace('oslo', 'rome'))
  await press(page, 'Save')
  await variables.waitFor({ state: 'detached' })
  expect((await node.get('/groups/prod')).variables).toEqual({ api_key: 'hunter2', site: 'rome' })

  await press(page, 'Edit rollout plan')
  await page.getByLabel('Plan', { exact: true }).selectOption('In stages')
  await page.getByLabel('Name of stage 1').fill('canary')
  await press(page, 'Save plan')
  await page.getByRole('heading', { name: 'canary' }).waitFor()

  await press(page, 'Roll out…')
  await page.getByRole('dialog').getByLabel('Configuration', { exact: true }).selectOption('edge')
  await sees(page, /prod rolls out revision 1 .* in stages, starting now/)
  await showOptions(page)
  await page.getByLabel('Skip the plan').check()
  await page.getByLabel('Reason').fill('outage')
  await sees(page, /prod rolls out revision 1 .* by slow start, starting now/)
  expect(await defects(page)).toEqual([])
  await press(page, /^Roll out$/)
  await page.getByRole('row', { name: /^Revision 1 / }).waitFor()
  await until('both agents', async () => (await node.get('/groups/prod')).up_to_date === 2)

  await open(page, '/groups')
  await press(page, 'New group')
  await page.getByLabel('Name').fill('greedy')
  await page.getByLabel('Selector').fill('*')
  await page.getByLabel('Priority').fill('10')
  await sees(page, 'greedy takes 2 agents from prod.')
})
