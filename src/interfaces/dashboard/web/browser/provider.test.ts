/** Signing in at a real identity provider, through a load balancer that sends each request to another node. */
import type { Page } from 'playwright-core'
import { beforeAll, expect, it, onTestFinished } from 'vitest'
import { open, press, sees } from './chromium'
import { newTab } from './fixture'
import { inspect } from './inspect'
import { AMPORA, AmporaNode, Program, temporaryDirectory, until } from './node'
import { IdentityProvider } from './provider'
import { Relay } from './relay'

let nodes: AmporaNode[]
let node: AmporaNode
let balancer: Relay
let provider: IdentityProvider

beforeAll(async () => {
  balancer = await Relay.start('')
  provider = await IdentityProvider.start(balancer.url)
  node = await AmporaNode.serve(provider.settings)
  await node.call('PUT', '/role-bindings/ops', { claims: { groups: 'ops' }, role: 'operator' })
  const { token } = await node.call('POST', '/cluster/join-tokens', { max_uses: 2 })
  const join = () => AmporaNode.serve([...provider.settings, `cluster.join=${token}`])
  nodes = [node, await join(), await join()]
  let turn = 0
  // Only the first node begins a sign-in, and it never finishes one.
  balancer.choose = (path) => (path === '/api/v1/session/provider' ? node : nodes[1 + (turn++ % 2)]!).url
})

const logged = (reason: string) => until(reason, () => nodes.some(({ program }) => program.output.includes(reason)))

/** Goes from the sign-in form to the provider, and signs in there. */
async function signIn(page: Page, account: string) {
  await page.getByRole('link', { name: 'Sign in at localhost' }).click()
  await page.getByLabel('Account').fill(account)
  await press(page, 'Enter')
}

async function signedIn(account: string, path: string) {
  const page = await newTab(balancer)
  await open(page, path)
  await signIn(page, account)
  return page
}

it('a person returns to the shared address, the audit names the person, and a replay is refused', async () => {
  const page = await newTab(balancer)
  await open(page, '/admin?from=a%20link')
  expect(await inspect(page)).toEqual([])
  // Keeps the provider's answer and the secret of the attempt, for a replay.
  await page.addInitScript(() => {
    if (location.pathname === '/sign-in/callback')
      Object.assign(localStorage, { answer: location.href, attempt: sessionStorage.getItem('sign-in-attempt') })
  })
  await signIn(page, 'ada')
  await sees(page, 'Signed in as ada@example.com, operator')
  expect(page.url()).toMatch(/\/admin\?from=a(%20|\+)link$/)
  await until('the record', async () => (await node.get('/audit?actor=ada@example.com')).items.length)

  await page.context().clearCookies()
  await page.evaluate(() => sessionStorage.setItem('sign-in-attempt', localStorage.attempt))
  await open(page, await page.evaluate(() => localStorage.answer))
  await sees(page, 'Not signed in')
  await logged('the provider refused the code')
})

it('a binding on a nested claim gives access, and its removal ends the open session', async () => {
  const admin = await newTab(node)
  await open(admin, '/admin/role-bindings')
  await press(admin, 'New binding')
  await admin.getByLabel('Name').fill('readers')
  await admin.getByLabel('Claims').fill('email_verified=true')
  await press(admin, 'Save binding')
  await sees(admin, 'Everyone with an account at this issuer could match')
  await admin.getByLabel('Claims').fill('access.roles=read')
  await press(admin, 'Save binding')
  await admin.getByRole('row', { name: 'readers' }).waitFor()
  for (const other of nodes) await until('the binding', async () => (await other.get('/role-bindings')).items[1])

  const page = await signedIn('grace', '/groups')
  await sees(page, 'No groups yet')
  await open(admin, '/admin/people')
  await admin.getByRole('row', { name: /grace@example.com Viewer/ }).waitFor()
  expect(await inspect(admin)).toEqual([])
  await open(admin, '/admin/role-bindings')
  await press(admin, 'Delete readers', 'Delete binding')
  await sees(page, 'Your session has ended')
})

it('a person without the claim of a binding has no access', async () => {
  await sees(await signedIn('mallory', '/'), 'No role binding matches mallory@example.com')
  await logged('no role binding matches the subject')
})

it('a forged answer and a foreign redirect are refused, and the page repeats neither', async () => {
  const page = await newTab(balancer)
  await open(page, '/sign-in/callback?state=x&error=Call+555&error_description=Call+555')
  await sees(page, 'was cancelled or is not valid')
  expect(await page.content()).not.toContain('555')
  await logged('the state is not that of this sign-in')
  await open(page, '/sign-in/provider?to=//evil.example')
  await sees(page, 'can return only to a page of the dashboard')
  expect(page.url()).toBe(`${balancer.url}/`)
  await logged('leaves the dashboard')
})

it('a sign-in works after the provider has changed its keys', async () => {
  await sees(await signedIn('ada', '/admin'), 'Signed in as ada@example.com')
  provider.rotateKeys()
  await sees(await signedIn('ada', '/admin'), 'Signed in as ada@example.com')
})

it('an API token signs in while the provider is down', async () => {
  const page = await newTab(balancer)
  onTestFinished(() => void (provider.isDown = false))
  await page.route('**/api/v1/session', (route) => {
    provider.isDown ||= route.request().method() === 'POST'
    return route.continue()
  })
  await open(page, '/admin')
  await signIn(page, 'ada')
  await sees(page, 'The issuer does not answer')
  await page.getByLabel('API token').fill(node.token)
  await page.keyboard.press('Enter')
  await sees(page, 'Signed in as admin')
})

it('`ampora login` signs the command line in through the provider', async () => {
  const home = temporaryDirectory()
  const login = new Program(['login', balancer.url], AMPORA, home)
  const page = await signedIn('ada', await login.prints(/http:\S+(?=\n)/))
  await sees(page, 'It will act as ada@example.com, operator')
  expect(await inspect(page)).toEqual([])
  await press(page, 'Continue')
  await sees(page, 'The command line is signed in')
  await login.prints(/signed in as ada@example.com \(operator\)/)
  await new Program(['groups', 'put', 'edge', '--selector=env=edge'], AMPORA, home).prints(/edge/)
  const [record] = await until('the record', async () => {
    const { items } = await node.get('/audit?action=group.put')
    return items.length && items
  })
  expect(record.actor).toBe('ada@example.com')
})

it('a person in two teams switches between them, in every tab', async () => {
  for (const team of ['pay', 'shop']) {
    await node.call('PUT', `/teams/${team}`, {})
    await node.call('PUT', `/groups/${team}-hosts`, { selector: '*', team })
    await node.call('PUT', `/role-bindings/${team}`, { claims: { groups: team }, role: 'operator', team })
  }
  for (const other of nodes) await until('the bindings', async () => (await other.get('/role-bindings')).items[2])
  const page = await signedIn('joan', '/groups')
  await sees(page, 'pay-hosts')
  const other = await page.context().newPage()
  await other.goto(page.url())
  await sees(other, 'pay-hosts')
  await press(page, 'Switch team: Team pay')
  await page.getByRole('menuitem', { name: 'Team shop' }).click()
  for (const tab of [page, other]) await tab.getByRole('button', { name: 'Switch team: Team shop' }).waitFor()
  expect(await inspect(page)).toEqual([])
  await open(page, '/groups')
  await sees(page, 'shop-hosts')
})
