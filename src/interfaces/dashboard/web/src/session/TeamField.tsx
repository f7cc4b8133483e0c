import { NativeSelect } from '@mantine/core'
import { useQuery } from '@tanstack/react-query'
import { teamsQuery } from '~/api/teams'
import { selectOf } from '~/ui/select'
import { useTeam } from './team'

interface Props {
  /** An empty text stands for no team. */
  value: string
  /** The meaning of no team. */
  none: string
  description?: string
  onChange: (team: string) => void
}

/** Chooses a team. It appears only if there is a choice: the cluster has teams, and the user is in none. */
export function TeamField({ value, none, description, onChange }: Props) {
  const own = useTeam()
  const names = useQuery({ ...teamsQuery, enabled: !own }).data?.map(({ name }) => name)
  if (own || !(value || names?.length)) return null
  return (
    <NativeSelect
      {...selectOf(value, `No team: ${none}`, names)}
      size={undefined}
      label="Team"
      description={description}
      onChange={(event) => onChange(event.currentTarget.value)}
    />
  )
}
