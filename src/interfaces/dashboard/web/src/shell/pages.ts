/** The pages that the navigation and the search offer. */
import {
  IconActivity,
  IconArrowsSplit2,
  IconFileCode,
  IconLayoutDashboard,
  IconRoute,
  IconServer2,
  IconSettings,
  IconStack2,
  type Icon,
} from '@tabler/icons-react'
import { crossesRegions, SCOPE } from '~/api/scope'

const ALL = [
  { to: '/', label: 'Overview', icon: IconLayoutDashboard },
  { to: '/flow', label: 'Flow', icon: IconArrowsSplit2 },
  { to: '/timeline', label: 'Timeline', icon: IconActivity },
  { to: '/groups', label: 'Groups', icon: IconStack2 },
  { to: '/agents', label: 'Agents', icon: IconServer2 },
  { to: '/configurations', label: 'Configurations', icon: IconFileCode },
  { to: '/rollouts', label: 'Rollouts', icon: IconRoute },
  { to: '/admin', label: 'Admin', icon: IconSettings },
] as const satisfies { to: string; label: string; icon: Icon }[]

/** The pages that this tab can show. */
export const PAGES = ALL.filter(({ to }) => !SCOPE || crossesRegions(to))
