import { queryOptions } from '@tanstack/react-query'
import { unwrap, api, ApiError, unwrapWrite, withSecret } from './client'

/** The current user. Fails with 401 without a session. */
export const sessionQuery = queryOptions({
  queryKey: ['session'],
  queryFn: () => unwrap(api.GET('/api/v1/session')),
  staleTime: 60_000,
})

/** Signs in with an API token or the code of a login link. */
export const signIn = (credential: { token: string } | { code: string }) =>
  unwrapWrite(api.POST('/api/v1/session', { body: credential }))

/** Ends the browser session. It succeeds if the browser is signed out afterwards, whatever the response was. */
export const signOut = () =>
  unwrapWrite(api.DELETE('/api/v1/session')).catch(async (error: unknown) => {
    const session = await unwrap(api.GET('/api/v1/session')).catch((cause: unknown) => cause)
    if (!(session instanceof ApiError && session.status === 401)) throw error
  })

/** Creates a single-use login link that is valid for a minute. */
export const createLink = async () => withSecret(await unwrapWrite(api.POST('/api/v1/session/links')), 'url')
