import { Button } from '@mantine/core'
import { useMutation, useQuery } from '@tanstack/react-query'
import { useEffect } from 'react'
import { createCode, sessionQuery } from '~/api/session'
import { exactTime } from '~/domain/format'
import { CodeBlock } from '~/ui/Copy'
import { Failure } from '~/ui/Failure'
import { Logo } from '~/ui/Logo'
import { roleText } from './permission'
import classes from './SignIn.module.css'

const query = new URLSearchParams(location.search)
/** The link names only a port, so it cannot send the code to another machine. */
const port = /^\d{1,5}$/.exec(query.get('port') ?? '')?.[0]

/** The page that `ampora login` opens. It passes this session on to the command line, if the user confirms. */
export default function CommandLine() {
  const { data: session } = useQuery(sessionQuery)
  const create = useMutation({
    mutationFn: () => createCode(query.get('challenge') ?? ''),
    onSuccess: ({ code }) => {
      if (port) location.assign(`http://127.0.0.1:${port}/?${new URLSearchParams({ code })}`)
    },
  })
  useEffect(() => {
    document.title = 'Sign in the command line · Ampora'
  }, [])
  if (!session) return null
  return (
    <main className={classes.page}>
      <div className={classes.form}>
        <Logo size={34} />
        <h1>Sign in the command line</h1>
        <p>
          It will act as <b>{session.name}</b>, {roleText(session)}, until{' '}
          {session.expires_at && `${exactTime(session.expires_at)} or until `}you sign out here.
        </p>
        {create.error && <Failure title="The command line is not signed in" error={create.error} />}
        {create.data && !port ? (
          <>
            <p>Paste this code into your own terminal within a minute. Give it to nobody.</p>
            <CodeBlock text={create.data.code} what="code" />
          </>
        ) : (
          <>
            <p className="quiet">
              Continue only if you have just run <code>ampora login</code> yourself.
            </p>
            <Button variant="filled" fullWidth loading={create.isPending} onClick={() => create.mutate()}>
              Continue
            </Button>
          </>
        )}
      </div>
    </main>
  )
}
