/** Signing in and out, on one node and in a cluster. */
import type { Page } from 'playwright-core'
import { beforeAll, expect, it } from 'vitest'
import { button, open, sees, write } from './chromium'
import { newTab } from './fixture'
import { AmporaNode, until } from './node'

let node: AmporaNode
beforeAll(async () => {
  node = await AmporaNode.serve(['admin.trusted_proxies=127.0.0.1', 'admin.proxy_auth=true'])
})

async function enterToken(page: Page, token: string) {
  await page.getByLabel('API token').fill(token)
  await page.keyboard.press('Enter')
}

it('a token signs in at the shared address, until it is revoked', async () => {
  const { id, token } = await node.call('POST', '/tokens', { name: 'grace', role: 'viewer' })
  const page = await newTab({ url: node.url })
  await open(page, '/groups')
  await enterToken(page, 'amp_wrong')
  await sees(page, 'The token is unknown')
  await enterToken(page, token)
  await sees(page, 'No groups yet')
  expect(await page.evaluate(() => document.cookie)).toBe('')
  await button(page, 'New group').focus()
  await sees(page, 'signed in as viewer')
  // This client has the cookie, but sends neither `Origin` nor `Sec-Fetch-Site`.
  expect((await page.request.post('/api/v1/session/links')).status()).toBe(403)
  await node.call('DELETE', `/tokens/${id}`)
  await sees(page, 'Your session has ended')
})

it('the link of `ampora dashboard` works once', async () => {
  const page = await newTab({ url: node.url })
  const link = await node.run('dashboard')
  await open(page, link)
  await sees(page, 'Overview')
  expect(page.url()).toBe(`${node.url}/`)
  await page.context().clearCookies()
  await page.evaluate((url) => location.assign(url), link)
  await sees(page, 'The link was already used')
})

it('a draft survives the end of the session', async () => {
  const page = await newTab(node)
  await open(page, '/configurations/draft/edit')
  await write(page, '# my draft')
  await page.context().clearCookies()
  await page.keyboard.type('.')
  await enterToken(page, node.token)
  await page.getByText('Your session has ended').waitFor({ state: 'detached' })
  expect(await page.textContent('.cm-content')).toContain('# my draft')
})

it('a trusted proxy names the user', async () => {
  const page = await newTab({ url: node.url })
  await page.setExtraHTTPHeaders({ 'X-Forwarded-User': 'ada', 'X-Forwarded-Role': 'operator' })
  await open(page, '/admin')
  await sees(page, 'Signed in as ada, operator')
})

/** Changes the role of a node. The cluster refuses that during an election, so the action is repeated. */
async function changeRole(page: Page, name: string, verb: string, role: RegExp) {
  await button(page, `Actions for ${name}`).click()
  await page.getByRole('menuitem', { name: verb }).click()
  await page.getByRole('dialog').waitFor()
  await until(verb, () =>
    page
      .getByRole('dialog')
      .getByRole('button', { name: verb })
      .evaluateAll(([confirm]: HTMLElement[]) => {
        confirm?.click()
        return !confirm
      }),
  )
  await page.getByRole('row', { name }).getByText(role).waitFor()
}

it('a session works and ends on every node, changes roles, and can only read without a quorum', async () => {
  const { token } = await node.call('POST', '/cluster/join-tokens', { max_uses: 2 })
  const second = await AmporaNode.serve([`cluster.join=${token}`])
  const third = await AmporaNode.serve(['node.name=third', `cluster.join=${token}`])
  await until('three voters', async () => {
    const { nodes, quorum } = await node.get('/cluster')
    return quorum && nodes.filter(({ role }: { role: string }) => role === 'voter').length === 3
  })
  const page = await newTab(node)
  const [cookie] = await page.context().cookies()
  const headers = { Cookie: `${cookie!.name}=${cookie!.value}` }
  const status = async ({ url }: AmporaNode) => (await fetch(`${url}/api/v1/session`, { headers })).status
  for (const other of [second, third]) await until('the session', async () => (await status(other)) === 200)
  await open(page, `${second.url}/admin/cluster`)
  await changeRole(page, 'third', 'Demote', /^Learner \(demoted/)
  await changeRole(page, 'third', 'Promote', /^(Voter|Leader)$/)
  await page.getByRole('link', { name: 'General' }).click()
  await button(page, 'Sign out').click()
  await until('its end on the third node', async () => (await status(third)) === 401)
  await sees(page, 'Sign in to Ampora')

  await Promise.all([node, second].map(({ program }) => program.stop('SIGKILL')))
  await until('the loss of the quorum', async () => !(await third.get('/summary')).cluster.quorum)
  await open(page, await third.run('dashboard'))
  await sees(page, 'The cluster has no leader')
  await open(page, `${third.url}/admin/cluster`)
  await button(page, 'Add a node').focus()
  await sees(page, 'This session began without a quorum')
})
