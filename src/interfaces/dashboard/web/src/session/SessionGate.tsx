import { useQuery, useQueryClient } from '@tanstack/react-query'
import { lazy, Suspense, useEffect, useState, type ReactNode } from 'react'
import { ApiError } from '~/api/client'
import { Live } from '~/api/live/Live'
import { useRefresh } from '~/api/refresh'
import { SCOPE } from '~/api/scope'
import { sessionQuery, signIn } from '~/api/session'
import type { Session } from '~/api/types'
import { takeCode } from './login-link'
import { Unreachable } from './Unreachable'

const SignIn = lazy(() => import('./SignIn'))

const code = takeCode()

/**
 * Shows the dashboard or the sign-in form. If a session ends, the page stays mounted behind the form, so that
 * a draft survives.
 */
export function SessionGate({ children }: { children: ReactNode }) {
  const client = useQueryClient()
  const refresh = useRefresh()
  const [linkError, setLinkError] = useState<string>()
  const [isLinked, setLinked] = useState(!code)
  const session = useQuery({ ...sessionQuery, enabled: isLinked })

  useEffect(() => {
    if (!code) return
    void signIn({ code })
      .then((found) => client.setQueryData(sessionQuery.queryKey, found))
      .catch((error: Error) => setLinkError(error.message))
      .finally(() => setLinked(true))
  }, [client])

  // Another user must not see the cached data, whether they have signed in here or in another tab. A binding can also
  // move a user to another team.
  const user = session.data && `${session.data.team} ${session.data.name}`
  const [firstUser, setFirstUser] = useState(user)
  if (user && !firstUser) setFirstUser(user)
  const isAnotherUser = Boolean(firstUser) && user !== firstUser
  // A team cannot see other clusters.
  const isAstray = Boolean(SCOPE && session.data?.team)
  useEffect(() => {
    if (isAstray) location.replace('/')
    else if (isAnotherUser) location.reload()
  }, [isAnotherUser, isAstray])
  if (isAnotherUser || isAstray) return null

  const enter = (next: Session) => {
    client.setQueryData(sessionQuery.queryKey, next)
    void refresh()
  }

  const problem = session.error ?? (session.data ? null : session.failureReason)
  const isSignedOut = problem instanceof ApiError && problem.status === 401
  return (
    <>
      {session.data && (
        <div inert={isSignedOut}>
          <Live isOn={!isSignedOut}>{children}</Live>
        </div>
      )}
      {isSignedOut && (
        <Suspense>
          <SignIn problem={linkError} isFinished={Boolean(session.data)} onEnter={enter} />
        </Suspense>
      )}
      {!session.data && !isSignedOut && problem && (
        <Unreachable problem={problem.message} onRetry={() => void session.refetch()} />
      )}
    </>
  )
}
