import { useQuery } from '@tanstack/react-query'
import { regionsQuery } from '~/api/regions'
import { IS_ALL, SCOPE } from '~/api/scope'
import { sessionQuery } from '~/api/session'
import { summaryQuery } from '~/api/summary'
import type { Session } from '~/api/types'

export type Role = Session['role']

export const ROLES: Record<Role, { label: string; rank: number; description: string }> = {
  viewer: { label: 'Viewer', rank: 0, description: 'Reads everything, with credentials redacted.' },
  operator: {
    label: 'Operator',
    rank: 1,
    description: 'Changes agents, groups, configurations, secrets and rollouts, and reads configurations unredacted.',
  },
  admin: {
    label: 'Administrator',
    rank: 2,
    description: 'Changes everything. In a team, that excludes role bindings, the cluster and the secrets key.',
  },
}

/** Returns a text such as "operator in team pay". */
export const roleText = ({ role, team }: Session) => ROLES[role].label.toLowerCase() + (team ? ` in team ${team}` : '')

export const useIsAtLeast = (role: Role) => {
  const { data } = useQuery(sessionQuery)
  return Boolean(data && ROLES[data.role].rank >= ROLES[role].rank)
}

/** Returns the reason why an action that needs this role is unavailable, if it is. */
export function useDisabledReason(role: Role, steersRollout = false): string | undefined {
  const session = useQuery(sessionQuery).data
  const quorum = useQuery({ ...summaryQuery, enabled: Boolean(session) }).data?.cluster.quorum
  const regions = useQuery({ ...regionsQuery, enabled: Boolean(session && SCOPE) }).data
  if (IS_ALL) return 'Changes are made in one cluster at a time. Choose one first.'
  if (SCOPE && !steersRollout) return `This is possible only in the dashboard of ${SCOPE}.`
  if (regions?.items.find(({ name }) => name === SCOPE)?.grant === 'read')
    return `${SCOPE} allows this cluster only to read.`
  if (session?.read_only)
    return 'This session began without a quorum and can only read. Sign in again when the cluster has a leader.'
  if (session && ROLES[session.role].rank < ROLES[role].rank)
    return `You are signed in as ${ROLES[session.role].label.toLowerCase()}. This needs the role ${ROLES[role].label.toLowerCase()}.`
  if (quorum === false)
    return 'The cluster has no leader. Nothing can be changed until a majority of its nodes is back.'
  return undefined
}
