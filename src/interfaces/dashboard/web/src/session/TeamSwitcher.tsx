import { Menu } from '@mantine/core'
import { IconSelector, IconUsersGroup } from '@tabler/icons-react'
import { useMutation } from '@tanstack/react-query'
import { chooseTeam } from '~/api/session'
import type { Session } from '~/api/types'
import { Dialog } from '~/ui/Dialog'
import { Failure } from '~/ui/Failure'

/** All tabs share the cookie. One that still showed the previous team would make its next change in the new one. */
const tabs = new BroadcastChannel('team')
tabs.onmessage = () => location.assign('/')

const label = (team: string | null | undefined) => (team ? `Team ${team}` : 'Whole cluster')

/** Chooses among the teams of a person who has several. */
export function TeamSwitcher({ session, className }: { session: Session; className?: string }) {
  const { mutate, reset, error } = useMutation({
    mutationFn: chooseTeam,
    onSuccess: () => {
      tabs.postMessage(null)
      location.assign('/')
    },
  })
  return (
    <>
      <Menu position="bottom-start" width={230}>
        <Menu.Target>
          <button type="button" className={className} aria-label={`Switch team: ${label(session.team)}`}>
            <IconUsersGroup size={15} aria-hidden />
            <span className="clip">{label(session.team)}</span>
            <IconSelector size={14} aria-hidden />
          </button>
        </Menu.Target>
        <Menu.Dropdown>
          {session.choices?.map(({ team, role }) => (
            <Menu.Item
              key={team ?? ''}
              onClick={() => mutate(team ?? null)}
              rightSection={<span className="quiet">{role}</span>}
            >
              {label(team)}
            </Menu.Item>
          ))}
        </Menu.Dropdown>
      </Menu>
      {error && (
        <Dialog onClose={reset} title="Switch team" size={460}>
          <Failure title="You are still in the same team" error={error} />
        </Dialog>
      )}
    </>
  )
}
