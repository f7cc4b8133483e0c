import { useQuery, useQueryClient } from '@tanstack/react-query'
import { lazy, Suspense, useEffect, useState, type ReactNode } from 'react'
import { ApiError } from '~/api/client'
import { Live } from '~/api/live/Live'
import { useRefresh } from '~/api/refresh'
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

  const enter = (next: Session) => {
    // Another user must not see the cached data.
    if (session.data && session.data.name !== next.name) return location.reload()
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
