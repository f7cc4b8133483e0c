/** The pages that the navigation and the search offer. */
import {
  IconActivity,
  IconArrowsSplit2,
  IconFileCode,
  IconGitPullRequest,
  IconKey,
  IconLayoutDashboard,
  IconRoute,
  IconServer2,
  IconSettings,
  IconStack2,
  IconTopologyStar3,
  type Icon,
} from '@tabler/icons-react'
import { crossesRegions, SCOPE } from '~/api/scope'
import { useTeam } from '~/session/team'

const PAGES = [
  { to: '/', label: 'Overview', icon: IconLayoutDashboard },
  { to: '/flow', label: 'Flow', icon: IconArrowsSplit2 },
  { to: '/agents', label: 'Agents', icon: IconServer2 },
  { to: '/configurations', label: 'Configurations', icon: IconFileCode },
  { to: '/secrets', label: 'Secrets', icon: IconKey },
  { to: '/groups', label: 'Groups', icon: IconStack2 },
  { to: '/change-requests', label: 'Change requests', icon: IconGitPullRequest },
  { to: '/rollouts', label: 'Rollouts', icon: IconRoute },
  { to: '/activity', label: 'Activity', icon: IconActivity },
  { to: '/cluster', label: 'Cluster', icon: IconTopologyStar3 },
  { to: '/settings', label: 'Settings', icon: IconSettings },
] as const satisfies { to: string; label: string; icon: Icon }[]

/** Returns the pages that the user can open in this tab. */
export function usePages() {
  const team = useTeam()
  return PAGES.filter(({ to }) => (!SCOPE || crossesRegions(to)) && !(team && to === '/cluster'))
}
