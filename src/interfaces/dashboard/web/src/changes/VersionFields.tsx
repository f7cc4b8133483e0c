import { NativeSelect } from '@mantine/core'
import { useQuery } from '@tanstack/react-query'
import { configurationQuery, configurationsQuery } from '~/api/configurations'
import { versionLabel } from '~/parts/Failures'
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
  const stored = useQuery({ ...configurationQuery(configuration), enabled: configuration !== '' }).data
  const names = data?.map(({ name }) => name)
  const select = selectOf(
    version,
    noVersion,
    stored?.versions.map((one) => String(one.version)),
  )
  const labelled = select.data.map(({ value, label }) => ({
    value,
    label: versionLabel(label, stored?.failures, Number(value)),
  }))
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
        {...select}
        data={labelled}
        onChange={(event) => onChange({ configuration, version: event.currentTarget.value })}
      />
    </>
  )
}
