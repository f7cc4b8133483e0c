/** An HTTP proxy between the browser and a node, which fails on demand. */
import { once } from 'node:events'
import { createServer, request, type IncomingMessage, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { pipeline } from 'node:stream'

/** A status for all API calls, no response at all, or lost responses to writes that the node performs. */
export type Fault = 429 | 503 | 'silent' | 'lose-writes'

export class Relay {
  url = ''
  /** The open event streams. */
  readonly streams = new Set<ServerResponse>()
  private fault?: Fault
  private readonly server = createServer({ keepAliveTimeout: 0 }, (from, to) => this.forward(from, to))

  /** Chooses another node than `upstream` for a request, as a load balancer does. */
  choose?: (path: string) => string

  private constructor(public upstream: string) {}

  static async start(upstream: string) {
    const relay = new Relay(upstream)
    await once(relay.server.listen(0, '127.0.0.1').unref(), 'listening')
    relay.url = `http://127.0.0.1:${(relay.server.address() as AddressInfo).port}`
    return relay
  }

  /** Starts or ends a fault, and breaks all connections. */
  fail(fault?: Fault) {
    this.fault = fault
    this.server.closeAllConnections()
  }

  private forward(from: IncomingMessage, to: ServerResponse) {
    const { url = '', method, headers } = from
    const fault = url.startsWith('/api/') ? this.fault : undefined
    if (fault === 'silent') return
    if (typeof fault === 'number') return void to.writeHead(fault, { 'Retry-After': 1 }).end()
    const call = request((this.choose?.(url) ?? this.upstream) + url, { method, headers, agent: false }, (response) => {
      if (fault === 'lose-writes' && method !== 'GET') return to.destroy()
      to.writeHead(response.statusCode!, response.headers).flushHeaders()
      if (url.startsWith('/api/v1/events')) this.streams.add(to.on('close', () => this.streams.delete(to)))
      pipeline(response, to, () => {})
    })
    to.on('close', () => call.destroy())
    from.pipe(call).on('error', () => to.destroy())
  }
}
