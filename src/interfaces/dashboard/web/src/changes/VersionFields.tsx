import { NativeSelect } from '@mantine/core'
import { useQuery } from '@tanstack/react-query'
import { configurationQuery, configurationsQuery } from '~/api/configurations'
import { selectOf } from '~/ui/select'

/** A version as the fields hold it. An empty text means that nothing is chosen. */
export interface VersionChoice {
  configuration: string
  version: string
}

interface Props extends VersionChoice {
  /** The label of the option that chooses no version. */
  noVersion: string
  onChange: (choice: VersionChoice) => void
}

/** Chooses a configuration and one of its versions. */
export function VersionFields({ configuration, version, noVersion, onChange }: Props) {
  const { data, error } = useQuery(configurationsQuery())
  const saved = useQuery({ ...configurationQuery(configuration), enabled: configuration !== '' }).data?.versions
  const names = data?.map(({ name }) => name)
  const numbers = saved?.map((one) => String(one.version))
  return (
    <>
      <NativeSelect
        label="Configuration"
        {...selectOf(configuration, 'Choose…', names)}
        error={data?.length === 0 ? 'Create a configuration first.' : error?.message}
        onChange={(event) => onChange({ configuration: event.currentTarget.value, version: '' })}
      />
      <NativeSelect
        label="Version"
        {...selectOf(version, noVersion, numbers)}
        onChange={(event) => onChange({ configuration, version: event.currentTarget.value })}
      />
    </>
  )
}
