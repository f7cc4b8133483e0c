import { queryOptions } from '@tanstack/react-query'
import { unwrap, api, ApiError, unwrapWrite, withSecret } from './client'
import type { components } from './schema'

/** The current user. Fails with 401 without a session. */
export const sessionQuery = queryOptions({
  queryKey: ['session'],
  queryFn: () => unwrap(api.GET('/api/v1/session')),
  staleTime: 60_000,
})

/** The identity provider. Its fields are null if there is none. */
export const providerQuery = queryOptions({
  queryKey: ['provider'],
  queryFn: () => unwrap(api.GET('/api/v1/session/provider')),
  staleTime: 60_000,
})

/** Begins a sign-in at the identity provider. The node refuses a page that is not one of the dashboard. */
export const beginSignIn = (page: string) => unwrap(api.POST('/api/v1/session/provider', { body: { return_to: page } }))

/** Signs in with an API token, the code of a login link, or the answer of the identity provider. */
export const signIn = (credential: components['schemas']['SignIn']) =>
  unwrapWrite(api.POST('/api/v1/session', { body: credential }))

/** Ends the browser session. It succeeds if the browser is signed out afterwards, whatever the response was. */
export const signOut = () =>
  unwrapWrite(api.DELETE('/api/v1/session')).catch(async (error: unknown) => {
    const session = await unwrap(api.GET('/api/v1/session')).catch((cause: unknown) => cause)
    if (!(session instanceof ApiError && session.status === 401)) throw error
  })

/** Creates a single-use login link that is valid for a minute. */
export const createLink = async () => withSecret(await unwrapWrite(api.POST('/api/v1/session/links')), 'url')

/** Creates the code that signs in the command line with this challenge. It is valid for a minute. */
export const createCode = (challenge: string) => unwrapWrite(api.POST('/api/v1/session/codes', { body: { challenge } }))

/** Continues the session in another team of the person, or with null in the whole cluster. */
export const chooseTeam = (team: string | null) => unwrapWrite(api.PUT('/api/v1/session/team', { body: { team } }))
