/** A real identity provider, `oidc-provider`, with a page that asks only for a name. */
import { generateKeyPairSync, randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import Provider from 'oidc-provider'

const SCOPES = { openid: ['sub'], email: ['email', 'email_verified'], groups: ['groups', 'access'] }

/** The claims of each account. Only the endpoint for user information returns them. */
const ACCOUNTS: Record<string, object> = {
  ada: { groups: ['ops'] },
  grace: { access: { roles: ['read'] } },
  joan: { groups: ['pay', 'shop'] },
  mallory: {},
}

/** It has characters that the header `Authorization` must escape. */
const CLIENT_SECRET = 'a secret: 100 % + more'

const PAGE = `<!doctype html><html lang="en"><title>Provider</title><h1>Provider</h1>
  <form><label>Account <input name="account"></label><button>Enter</button></form>`

export class IdentityProvider {
  url = ''
  isDown = false
  private provider!: Provider
  private readonly server = createServer((request, response) => {
    if (this.isDown) request.destroy()
    else if (request.url!.startsWith('/interaction/')) void this.interact(request, response)
    else void this.provider.callback()(request, response)
  })

  private constructor(private readonly dashboard: string) {}

  /** Starts the provider. Its host differs from that of the dashboard, so the browser comes back from another site. */
  static async start(dashboard: string) {
    const started = new IdentityProvider(dashboard)
    await once(started.server.listen(0, '127.0.0.1').unref(), 'listening')
    started.url = `http://localhost:${(started.server.address() as AddressInfo).port}`
    started.rotateKeys()
    return started
  }

  /** The settings of a node that uses this provider. */
  get settings() {
    const oidc = { issuer: this.url, client_id: 'ampora', client_secret: CLIENT_SECRET, scopes: 'email,groups' }
    return [`admin.public_url=${this.dashboard}`, ...Object.entries(oidc).map(([key, value]) => `oidc.${key}=${value}`)]
  }

  /** Starts afresh with a new key, and withdraws the old one. */
  rotateKeys() {
    const key = generateKeyPairSync('rsa', { modulusLength: 2048 }).privateKey.export({ format: 'jwk' })
    this.provider = new Provider(this.url, {
      clients: [
        { client_id: 'ampora', client_secret: CLIENT_SECRET, redirect_uris: [`${this.dashboard}/sign-in/callback`] },
      ],
      jwks: { keys: [{ ...key, kid: randomUUID() }] },
      cookies: { keys: [randomUUID()] },
      claims: SCOPES,
      pkce: { required: () => true },
      features: { devInteractions: { enabled: false } },
      ttl: { AccessToken: 600, Grant: 600, IdToken: 600, Interaction: 600, Session: 600 },
      findAccount: (_, sub) => ({
        accountId: sub,
        claims: () => ({ sub, email: `${sub}@example.com`, email_verified: true, ...ACCOUNTS[sub] }),
      }),
    })
  }

  private async interact(request: IncomingMessage, response: ServerResponse) {
    const accountId = new URL(request.url!, this.url).searchParams.get('account')
    if (!accountId) return void response.writeHead(200, { 'Content-Type': 'text/html' }).end(PAGE)
    const grant = new this.provider.Grant({ accountId, clientId: 'ampora' })
    grant.addOIDCScope(Object.keys(SCOPES).join(' '))
    const result = { login: { accountId }, consent: { grantId: await grant.save() } }
    await this.provider.interactionFinished(request, response, result)
  }
}
