import { Menu } from '@mantine/core'
import { useDisclosure } from '@mantine/hooks'
import { IconUserCircle } from '@tabler/icons-react'
import { useQuery } from '@tanstack/react-query'
import { sessionQuery } from '~/api/session'
import { roleText } from '~/session/permission'
import { useSignOut } from '~/session/sign-out'
import { LinkDialog } from './LinkDialog'

/** The menu of the current user. */
export function Account({ className }: { className?: string }) {
  const { data } = useQuery(sessionQuery)
  const [linking, link] = useDisclosure(false)
  const signOut = useSignOut()
  if (!data) return null
  return (
    <>
      <Menu position="right-end" offset={8}>
        <Menu.Target>
          <button type="button" className={className} title={`${data.name}, ${roleText(data)}`}>
            <IconUserCircle size={17} stroke={1.6} aria-hidden />
            <span className="clip">{data.name}</span>
          </button>
        </Menu.Target>
        <Menu.Dropdown>
          <Menu.Label>
            {data.name}, {roleText(data)}
          </Menu.Label>
          {data.via === 'cookie' ? (
            <>
              <Menu.Item onClick={link.open}>Sign in another browser…</Menu.Item>
              <Menu.Item onClick={signOut.start}>Sign out</Menu.Item>
            </>
          ) : (
            <Menu.Item disabled>Signed in by a proxy</Menu.Item>
          )}
        </Menu.Dropdown>
      </Menu>
      {signOut.failure}
      {linking && <LinkDialog onClose={link.close} />}
    </>
  )
}
