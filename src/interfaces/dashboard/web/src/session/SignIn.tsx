import { Button, PasswordInput } from '@mantine/core'
import { useMutation, useQuery } from '@tanstack/react-query'
import { useEffect, useState, type FormEvent } from 'react'
import { providerQuery, signIn } from '~/api/session'
import type { Session } from '~/api/types'
import { Logo } from '~/ui/Logo'
import { Note } from '~/ui/Note'
import classes from './SignIn.module.css'

interface Props {
  problem?: string
  /** Whether a session has ended and its page is still mounted behind the form. */
  isFinished: boolean
  onEnter: (session: Session) => void
}

/** The sign-in form. It keeps the URL, so that a shared link works after signing in. */
export default function SignIn({ problem, isFinished, onEnter }: Props) {
  const [token, setToken] = useState('')
  const provider = useQuery(providerQuery)
  const { issuer, public_url: home } = provider.data ?? {}
  const enter = useMutation({
    mutationFn: () => signIn({ token: token.trim() }),
    onSuccess: onEnter,
  })
  useEffect(() => {
    document.title = 'Sign in · Ampora'
  }, [])
  const submit = (event: FormEvent) => {
    event.preventDefault()
    enter.mutate()
  }
  const wrong = enter.error?.message ?? problem
  // The form would move and lose its focus when the button of the provider appears.
  if (provider.isPending && !provider.failureCount) return null
  // A page behind the form may hold a draft, so another tab goes to the provider.
  const to = isFinished ? '/' : location.pathname + location.search
  return (
    <main className={classes.page}>
      <form className={classes.form} onSubmit={submit}>
        <Logo size={34} />
        <h1>Sign in to Ampora</h1>
        {isFinished && <p>Your session has ended. Sign in again to continue.</p>}
        {wrong && (
          <Note tone="bad" title="Not signed in">
            <span role="alert">{wrong}</span>
          </Note>
        )}
        {issuer && (
          <>
            <Button
              component="a"
              href={`${home}/sign-in/provider?${new URLSearchParams({ to })}`}
              target={isFinished ? '_blank' : undefined}
              variant="filled"
              fullWidth
            >
              Sign in at {new URL(issuer).host}
            </Button>
            <p className={classes.or}>or</p>
          </>
        )}
        <PasswordInput
          autoFocus={!issuer}
          label="API token"
          placeholder="amp_…"
          autoComplete="current-password"
          name="token"
          value={token}
          onChange={(event) => setToken(event.currentTarget.value)}
          visibilityToggleButtonProps={{ 'aria-label': 'Show the token', tabIndex: 0 }}
        />
        <Button
          type="submit"
          variant={issuer ? 'default' : 'filled'}
          fullWidth
          disabled={!token.trim()}
          loading={enter.isPending}
        >
          Sign in
        </Button>
        <p className="quiet">
          On the machine of a node, <code>ampora dashboard</code> opens this page signed in. An administrator creates
          tokens with <code>ampora admin tokens create</code> or under Admin.
        </p>
      </form>
    </main>
  )
}
