/** The team of the user. The node confines every answer to it; the pages only leave out what the node would refuse. */
import { useQuery } from '@tanstack/react-query'
import { groupsQuery } from '~/api/groups'
import { sessionQuery } from '~/api/session'

/** Returns the team of the user. A user without one sees the whole cluster. */
export const useTeam = () => useQuery(sessionQuery).data?.team ?? undefined

/** Whether a list needs a column for the teams of its items. */
export const useShowsTeams = (items: { team?: string | null }[]) => !useTeam() && items.some(({ team }) => team)

/** Returns a test for the groups that the user can open. A team's agents may be in a group without a team. */
export function useCanOpenGroup() {
  const team = useTeam()
  const groups = useQuery({ ...groupsQuery(), enabled: Boolean(team) }).data
  return (name: string | null | undefined): name is string =>
    Boolean(name && (!team || groups?.some((group) => group.name === name)))
}

/** Returns the reason why the user cannot change a configuration or a policy, if its team is that reason. */
export function useSharedReason(item: { team?: string | null } | undefined) {
  const team = useTeam()
  return team && item && !item.team ? 'All teams share it, so no team can change it.' : undefined
}
