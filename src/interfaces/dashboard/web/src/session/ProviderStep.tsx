/** The two pages on the way to the identity provider and back. They show something only if a step fails. */
import { useEffect, useState } from 'react'
import { beginSignIn, signIn } from '~/api/session'
import SignIn from './SignIn'

/** The key of the attempt in the storage of this tab. No other tab and no other site can finish it. */
const ATTEMPT = 'sign-in-attempt'

const query = new URLSearchParams(location.search)

async function leave() {
  const to = query.get('to') ?? '/'
  const { secret, url } = await beginSignIn(to)
  sessionStorage.setItem(ATTEMPT, JSON.stringify({ secret, to }))
  location.replace(url)
}

async function comeBack() {
  const { secret = '', to = '/' } = JSON.parse(sessionStorage.getItem(ATTEMPT) ?? '{}') as Record<string, string>
  sessionStorage.removeItem(ATTEMPT)
  history.replaceState(null, '', to)
  const [code, error] = [query.get('code'), query.get('error')]
  await signIn({ provider: { code, error, secret, state: query.get('state') ?? '' } })
  location.reload()
}

const step = location.pathname === '/sign-in/callback' ? comeBack : leave
// Neither the history nor a reload may repeat the step.
history.replaceState(null, '', '/')
const failure = step().then(
  () => undefined,
  (error: Error) => error.message,
)

export default function ProviderStep() {
  const [problem, setProblem] = useState<string>()
  useEffect(() => void failure.then(setProblem), [])
  return problem && <SignIn problem={problem} isFinished={false} onEnter={() => location.reload()} />
}
