import { Button } from '@mantine/core'
import { useQuery } from '@tanstack/react-query'
import { sessionQuery } from '~/api/session'
import { exactTime } from '~/domain/format'
import { ROLES, roleText } from '~/session/permission'
import { useSignOut } from '~/session/sign-out'
import { Section } from '~/ui/Section'
import classes from './AdminPage.module.css'

/** The current browser session. */
export function ThisBrowser() {
  const { data } = useQuery(sessionQuery)
  const signOut = useSignOut()
  if (!data) return null
  return (
    <Section title="This browser">
      <div className={classes.browser}>
        <p>
          Signed in as <b>{data.name}</b>, {roleText(data)}
          {data.expires_at && `, until ${exactTime(data.expires_at)}`}.
          <span className="quiet"> {ROLES[data.role].description}</span>
        </p>
        {data.via === 'cookie' && (
          <Button loading={signOut.isPending} onClick={signOut.start}>
            Sign out
          </Button>
        )}
      </div>
      {signOut.failure}
    </Section>
  )
}
