import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { unwrap, api, ApiError, unwrapWrite, withSecret } from './client'

const problem = (status: number, body = {}) =>
  new Response(JSON.stringify({ code: 'busy', detail: 'Too much to do.', ...body }), { status })

/** Records requests and returns these responses in order. The last one repeats. */
let keys: (string | null)[]
const respond = (...responses: (Response | Error)[]) =>
  vi.stubGlobal('fetch', (request: Request) => {
    keys.push(request.headers.get('Idempotency-Key'))
    const next = responses.length > 1 ? responses.shift()! : responses[0]!
    return next instanceof Error ? Promise.reject(next) : Promise.resolve(next.clone())
  })

const restart = async (uid: string) => {
  const body = { action: { restart: {} }, target: { agents: [uid] } }
  const call = unwrapWrite(api.POST('/api/v1/dispatches', { baseUrl: 'http://node', body })).catch(
    (error: ApiError) => error,
  )
  await vi.runAllTimersAsync()
  return call
}

beforeEach(() => {
  keys = []
  vi.useFakeTimers()
})
afterEach(() => {
  vi.useRealTimers()
  vi.unstubAllGlobals()
})

describe('a write', () => {
  it('is sent again with the same key while the node is busy', async () => {
    respond(problem(503), new TypeError('network'), Response.json({ id: 'd1' }))
    expect(await restart('a')).toEqual({ id: 'd1' })
    expect(keys).toHaveLength(3)
    expect(new Set(keys).size).toBe(1)
  })

  it('keeps its key while its outcome is unknown, so that a second try happens once', async () => {
    respond(new TypeError('network'))
    expect(await restart('b')).toMatchObject({ status: 0, isUncertain: true })
    respond(Response.json({ id: 'd2' }))
    await restart('b')
    await restart('b')
    expect(keys[3]).toBe(keys[0])
    expect(keys[4]).not.toBe(keys[0])
  })

  it('is not repeated when the node refused it', async () => {
    respond(problem(409, { code: 'too_many_affected' }))
    expect(await restart('c')).toMatchObject({ status: 409, code: 'too_many_affected', message: 'Too much to do.' })
    expect(keys).toHaveLength(1)
  })
})

it('does not take a token without its secret for one', () => {
  expect(withSecret({ token: 'amp_1' }, 'token')).toEqual({ token: 'amp_1' })
  expect(() => withSecret({ id: 't1', token: undefined }, 'token')).toThrow(/Create another/)
})

it('reports Retry-After', async () => {
  respond(new Response('', { status: 429, headers: { 'Retry-After': '7' } }))
  const error = await unwrap(api.GET('/api/v1/summary', { baseUrl: 'http://node' })).catch((cause: ApiError) => cause)
  expect(error).toMatchObject({ status: 429, retryAfter: 7, isTemporary: true })
})
