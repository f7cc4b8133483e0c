import { TextInput } from '@mantine/core'
import { useQuery } from '@tanstack/react-query'
import { teamsQuery } from '~/api/teams'
import { useTeam } from '~/session/team'
import { TeamField } from '~/session/TeamField'

interface Props {
  /** The team of a group never changes. */
  isNew: boolean
  team: string
  /** The names of teams, separated by commas. */
  teams: string
  onTeam: (team: string) => void
  onTeams: (teams: string) => void
}

/** Chooses the team of a group, or the teams whose agents a group without one can take. */
export function GroupTeamFields({ isNew, team, teams, onTeam, onTeams }: Props) {
  const own = useTeam()
  const hasTeams = Boolean(useQuery({ ...teamsQuery, enabled: !own }).data?.length)
  return (
    <>
      {isNew && <TeamField value={team} none="no team can change it" onChange={onTeam} />}
      {!team && (hasTeams || teams) && (
        <TextInput
          label="Open to teams"
          description="Beside agents without a team, it can take those of these teams. * is every team."
          value={teams}
          onChange={(event) => onTeams(event.currentTarget.value)}
        />
      )}
    </>
  )
}
