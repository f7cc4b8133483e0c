import { NativeSelect } from '@mantine/core'
import { useQuery } from '@tanstack/react-query'
import { getRouteApi } from '@tanstack/react-router'
import { groupsQuery } from '~/api/groups'
import { VersionFields } from '~/changes/VersionFields'
import classes from '~/plan/Plan.module.css'
import { selectOf } from '~/ui/select'

const route = getRouteApi('/rollouts/new')

/** Chooses the group and the version, which the URL holds. */
export function TargetFields() {
  const search = route.useSearch()
  const { group = '', configuration = '', version = '' } = search
  const navigate = route.useNavigate()
  const change = (next: typeof search) => void navigate({ search: (before) => ({ ...before, ...next }), replace: true })
  const groups = useQuery(groupsQuery())
  return (
    <div className={classes.fields}>
      <NativeSelect
        label="Group"
        {...selectOf(group, 'Choose…', groups.data?.map(({ name }) => name).sort())}
        error={groups.data?.length === 0 ? 'Create a group first.' : groups.error?.message}
        onChange={(event) => change({ group: event.currentTarget.value })}
      />
      <VersionFields
        configuration={configuration}
        version={version}
        noVersion="Newest"
        onChange={(choice) => change({ ...choice, version: choice.version || undefined })}
      />
    </div>
  )
}
