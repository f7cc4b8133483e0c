import { NativeSelect } from '@mantine/core'
import { useQuery } from '@tanstack/react-query'
import { getRouteApi } from '@tanstack/react-router'
import { configurationQuery, configurationsQuery } from '~/api/configurations'
import { groupsQuery } from '~/api/groups'
import classes from './Plan.module.css'

const route = getRouteApi('/rollouts/new')

/** The value from the URL is an option even if the list is incomplete. */
const select = (value: string, none: string, names: string[] = []) => ({
  size: 'xs',
  value,
  data: [...new Set(['', ...names, value])].map((name) => ({ value: name, label: name || none })),
})

/** Chooses the group and the version, which the URL holds. */
export function TargetFields() {
  const search = route.useSearch()
  const { group = '', configuration = '', version = '' } = search
  const navigate = route.useNavigate()
  const change = (next: typeof search) => void navigate({ search: (before) => ({ ...before, ...next }), replace: true })
  const groups = useQuery(groupsQuery())
  const configurations = useQuery(configurationsQuery())
  const versions = useQuery({ ...configurationQuery(configuration), enabled: configuration !== '' }).data?.versions
  return (
    <div className={classes.fields}>
      <NativeSelect
        label="Group"
        {...select(group, 'Choose…', groups.data?.map(({ name }) => name).sort())}
        error={groups.data?.length === 0 ? 'Create a group first.' : groups.error?.message}
        onChange={(event) => change({ group: event.currentTarget.value })}
      />
      <NativeSelect
        label="Configuration"
        {...select(
          configuration,
          'Choose…',
          configurations.data?.map(({ name }) => name),
        )}
        error={configurations.data?.length === 0 ? 'Create a configuration first.' : configurations.error?.message}
        onChange={(event) => change({ configuration: event.currentTarget.value, version: undefined })}
      />
      <NativeSelect
        label="Version"
        {...select(
          version,
          'Newest',
          versions?.map((saved) => String(saved.version)),
        )}
        onChange={(event) => change({ version: event.currentTarget.value })}
      />
    </div>
  )
}
