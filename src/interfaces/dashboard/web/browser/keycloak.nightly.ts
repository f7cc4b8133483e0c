/** Follows the recipe for Keycloak in docs/guides/access.md, with a real Keycloak. `npm run nightly` runs it. */
import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { createServer, type AddressInfo } from 'node:net'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { beforeAll, expect, it } from 'vitest'
import { open, press, sees } from './chromium'
import { newTab } from './fixture'
import { AmporaNode, Program, TARGET } from './node'
import { Relay } from './relay'

const SECRET = 'only-for-this-test'

let keycloak: string
let dashboard: Relay
let node: AmporaNode

async function freePort() {
  const server = createServer().listen(0, '127.0.0.1')
  await once(server, 'listening')
  const { port } = server.address() as AddressInfo
  await once(server.close(), 'close')
  return port
}

async function accessToken(realm: string, form: Record<string, string>): Promise<string> {
  const url = `${keycloak}/realms/${realm}/protocol/openid-connect/token`
  return (await (await fetch(url, { method: 'POST', body: new URLSearchParams(form) })).json()).access_token
}

/** Creates an object below `/admin/realms`. */
async function create(path: string, body: object) {
  const form = { grant_type: 'password', client_id: 'admin-cli', username: 'admin', password: SECRET }
  const headers = { Authorization: `Bearer ${await accessToken('master', form)}`, 'Content-Type': 'application/json' }
  const url = `${keycloak}/admin/realms${path}`
  const response = await fetch(url, { method: 'POST', headers, body: JSON.stringify(body) })
  expect(response.status, await response.text()).toBe(201)
}

const user = (username: string, more: object) => ({
  username,
  enabled: true,
  firstName: username,
  lastName: 'Example',
  email: `${username}@example.com`,
  credentials: [{ type: 'password', value: SECRET }],
  ...more,
})

async function startKeycloak() {
  const program = (await promisify(execFile)('scripts/keycloak.sh', [join(TARGET, 'tools')])).stdout.trim()
  const port = await freePort()
  const options = ['--db=dev-mem', '--http-host=127.0.0.1', `--http-port=${port}`]
  const admin = ['--bootstrap-admin-username=admin', `--bootstrap-admin-password=${SECRET}`]
  // The optimizing compiler only slows a short run down.
  const command = ['JAVA_OPTS_APPEND=-XX:TieredStopAtLevel=1', program, 'start-dev', ...options, ...admin]
  const { child } = new Program(command, 'env')
  await new Promise((resolve, reject) => {
    child.stdout!.on('data', (text) => String(text).includes('Listening on') && resolve(undefined))
    child.on('close', () => reject(new Error('Keycloak has ended')))
  })
  return `http://localhost:${port}`
}

beforeAll(async () => {
  keycloak = await startKeycloak()
  dashboard = await Relay.start('')
  const client = readFileSync('../../../../deploy/keycloak/client.json', 'utf8')
  const audience = { 'included.custom.audience': 'fleet', 'access.token.claim': 'true' }
  await create('', {
    realm: 'acme',
    enabled: true,
    groups: [{ name: 'ops' }],
    roles: { realm: [{ name: 'read' }] },
    users: [user('ada', { emailVerified: true, groups: ['/ops'] }), user('grace', { realmRoles: ['read'] })],
  })
  await create('/acme/clients', {
    ...JSON.parse(client.replace('https://ampora.example.com', dashboard.url)),
    secret: SECRET,
  })
  await create('/acme/clients', {
    clientId: 'robot',
    secret: SECRET,
    serviceAccountsEnabled: true,
    protocolMappers: [
      { name: 'fleet', protocol: 'openid-connect', protocolMapper: 'oidc-audience-mapper', config: audience },
    ],
  })
  node = await AmporaNode.serve([
    `admin.public_url=${dashboard.url}`,
    `oidc.issuer=${keycloak}/realms/acme`,
    'oidc.client_id=ampora',
    `oidc.client_secret=${SECRET}`,
  ])
  dashboard.upstream = node.url
  await node.run('admin', 'role-bindings', 'put', 'ops', '--role=operator', '--claim=groups=/ops')
  await node.run('admin', 'role-bindings', 'put', 'readers', '--role=viewer', '--claim=realm_access.roles=read')
})

async function signIn(username: string) {
  const page = await newTab(dashboard)
  await open(page, '/admin')
  await page.getByRole('link', { name: 'Sign in at localhost' }).click()
  await page.locator('#username').fill(username)
  await page.locator('#password').fill(SECRET)
  await press(page, 'Sign In')
  return page
}

it('a group and a realm role give roles, and only a verified address names a person', async () => {
  await sees(await signIn('ada'), 'Signed in as ada@example.com, operator')
  await sees(await signIn('grace'), 'Signed in as grace, viewer')
})

it('the JWT of a service account is a bearer token', async () => {
  await node.run(
    'admin',
    'role-bindings',
    'put',
    'robot',
    '--role=viewer',
    '--audience=fleet',
    '--claim=client_id=robot',
  )
  const jwt = await accessToken('acme', { grant_type: 'client_credentials', client_id: 'robot', client_secret: SECRET })
  const response = await fetch(`${node.url}/api/v1/session`, { headers: { Authorization: `Bearer ${jwt}` } })
  expect(await response.json()).toMatchObject({ via: 'jwt', role: 'viewer', person: null })
})

it('a sign-in works after a rotation of the keys', async () => {
  const provider = { providerId: 'rsa-generated', providerType: 'org.keycloak.keys.KeyProvider' }
  await create('/acme/components', { ...provider, name: 'next', config: { priority: ['200'] } })
  await sees(await signIn('ada'), 'Signed in as ada@example.com, operator')
})
