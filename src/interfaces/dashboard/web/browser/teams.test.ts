/** Teams: an administrator sets one up, and its member sees nothing else. */
import { beforeAll, expect, it } from 'vitest'
import { open, press, sees } from './chromium'
import { newTab } from './fixture'
import { watchErrors } from './inspect'
import { AmporaNode } from './node'
import { defects } from './pages'

const files = [{ body: 'receivers: {otlp: {}}' }]

let node: AmporaNode
const uidOf = async (name: string) => (await node.get(`/agents?filter=name=${name}`)).items[0].instance_uid

beforeAll(async () => {
  node = await AmporaNode.serve()
  await Promise.all([node.simulate('till', 2), node.simulate('rival', 1)])
  await node.call('PUT', '/teams/rival', {})
  await node.call('PUT', `/agents/${await uidOf('rival-01')}/labels`, { 'ampora.team': 'rival' })
  await node.call('PUT', '/configurations/rival', { files, team: 'rival' })
  await node.call('PUT', '/secrets/rival', { value: 'a long value', team: 'rival' })
  await node.call('PUT', '/groups/rival', { selector: '*', configuration: { name: 'rival' }, team: 'rival' })
  await node.call('PUT', '/configurations/base', { files })
})

let token: string

it('an administrator creates a team with an agent, a group and a token, and deletes an empty team', async () => {
  const page = await newTab(node)
  const dialog = page.getByRole('dialog')
  await open(page, '/admin/teams')
  for (const name of ['pay', 'empty']) {
    await press(page, 'New team')
    await dialog.getByLabel('Name').fill(name)
    await press(page, 'Save team')
    await page.getByRole('cell', { name, exact: true }).waitFor()
  }
  await press(page, 'Delete empty', 'Delete team')
  await page.getByRole('row', { name: 'empty' }).waitFor({ state: 'detached' })

  await page.getByRole('link', { name: 'API tokens' }).click()
  await press(page, 'New token')
  await dialog.getByLabel('Name').fill('mara')
  await dialog.getByLabel('Owner').fill('mara')
  await dialog.getByRole('radio', { name: 'Administrator' }).check()
  await dialog.getByLabel('Team', { exact: true }).selectOption('pay')
  await press(page, 'Create token')
  token = await page.getByText(/^amp_/).innerText()
  await press(page, 'Close')
  await page.getByRole('row', { name: 'mara Administrator pay mara' }).waitFor()
  expect(await defects(page)).toEqual([])

  await open(page, `/agents/${await uidOf('till-01')}`)
  await press(page, 'Edit labels')
  await dialog.getByLabel('Team', { exact: true }).selectOption('pay')
  await press(page, 'Save labels')
  await node.hasAgents(1, 'server.ampora.team=pay')

  await open(page, '/groups')
  await press(page, 'New group')
  await dialog.getByLabel('Name').fill('platform')
  await dialog.getByLabel('Selector').fill('*')
  await dialog.getByLabel('Open to teams').fill('pay')
  await sees(page, 'The group will have 2 agents')
  await press(page, 'Create group')
  await page.waitForURL('/groups/platform')
  await sees(page, 'open to pay')
})

it('a member finds no other team and no refused call on any page that a link leads to', async () => {
  await node.call('PUT', '/groups/platform', { configuration: { name: 'base' } })
  const page = await newTab({ url: node.url, token })
  const errors = watchErrors(page, node.url)
  await open(page, '/configurations?tab=secrets')
  await sees(page, 'Team pay')
  await press(page, 'New secret')
  await page.getByLabel('Name').fill('vendor')
  await page.getByLabel('Value').fill('a long value')
  await press(page, 'Create secret')
  await page.getByRole('row', { name: 'vendor' }).waitFor()

  const paths = new Set(['/', '/configurations?tab=secrets', '/rollouts?tab=requests', '/timeline?kind=access'])
  for (const path of paths) {
    await open(page, path)
    expect(await page.innerText('body'), path).not.toMatch(/rival|till-02|not found|could not be loaded/)
    const links = page.locator('a[href^="/"]:not([href^="/api/"])')
    for (const found of await links.evaluateAll((all: HTMLAnchorElement[]) => all.map((link) => link.pathname)))
      paths.add(found)
  }
  expect(errors).toEqual([])
  expect(paths).toContain(`/agents/${await uidOf('till-01')}`)
  expect(paths).toContain('/configurations/base')
  expect(paths).not.toContain('/configurations/base/edit')
  expect(paths).not.toContain('/admin/cluster')
})
