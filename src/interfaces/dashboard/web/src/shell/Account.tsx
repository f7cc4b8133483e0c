import { Menu, useComputedColorScheme, useMantineColorScheme } from '@mantine/core'
import { useDisclosure } from '@mantine/hooks'
import { IconUserCircle } from '@tabler/icons-react'
import { useQuery } from '@tanstack/react-query'
import { sessionQuery } from '~/api/session'
import { capitalize } from '~/domain/format'
import { roleText } from '~/session/permission'
import { useSignOut } from '~/session/sign-out'
import { LinkDialog } from './LinkDialog'

/** The menu of the current user. */
export function Account({ className }: { className?: string }) {
  const { data } = useQuery(sessionQuery)
  const [linking, link] = useDisclosure(false)
  const signOut = useSignOut()
  const { setColorScheme } = useMantineColorScheme()
  const other = useComputedColorScheme() === 'dark' ? 'light' : 'dark'
  if (!data) return null
  return (
    <>
      <Menu position="top-start">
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
          <Menu.Item onClick={() => setColorScheme(other)}>{capitalize(other)} theme</Menu.Item>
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
