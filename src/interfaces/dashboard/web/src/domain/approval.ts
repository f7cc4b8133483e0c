/** The names of the approval settings and of the states of change requests. */
import {
  IconArrowBackUp,
  IconCircleCheckFilled,
  IconCircleXFilled,
  IconClockOff,
  IconGitPullRequest,
  IconRefreshAlert,
} from '@tabler/icons-react'
import type { ChangeRequest, Group } from '~/api/types'
import type { StateView } from './agent-state'

export const APPROVALS: Record<Group['approval'], { label: string; description: string }> = {
  none: { label: 'No change needs approval', description: 'Every operator changes the group alone.' },
  destinations: {
    label: 'New destinations need approval',
    description: 'A second person approves a change that adds a destination or uses another secret.',
  },
  always: {
    label: 'Every change needs approval',
    description: 'A second person approves every change, except a pause and going back one revision.',
  },
}

type RequestView = Omit<StateView, 'about'>

const REQUEST_STATES: Record<ChangeRequest['state'], RequestView> = {
  open: { label: 'Waits for approval', tone: 'busy', icon: IconGitPullRequest },
  applied: { label: 'Approved', tone: 'ok', icon: IconCircleCheckFilled },
  rejected: { label: 'Rejected', tone: 'bad', icon: IconCircleXFilled },
  withdrawn: { label: 'Withdrawn', tone: 'off', icon: IconArrowBackUp },
  outdated: { label: 'Outdated', tone: 'warn', icon: IconRefreshAlert },
  expired: { label: 'Expired', tone: 'off', icon: IconClockOff },
}

/** A newer node may report an unknown state. */
export const requestView = ({ state }: ChangeRequest): RequestView =>
  Object.hasOwn(REQUEST_STATES, state) ? REQUEST_STATES[state] : { label: state, tone: 'off', icon: IconGitPullRequest }

/** Returns the groups that demand the approval. */
export const objectingGroups = ({ effect }: ChangeRequest) => [...new Set(effect.approval?.map(({ group }) => group))]
