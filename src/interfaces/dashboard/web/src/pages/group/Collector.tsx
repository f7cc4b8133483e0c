import { NativeSelect } from '@mantine/core'
import { useDisclosure } from '@mantine/hooks'
import { useQuery } from '@tanstack/react-query'
import { useState } from 'react'
import { putGroup } from '~/api/groups'
import { packagesQuery } from '~/api/packages'
import { SCOPE } from '~/api/scope'
import type { Group, RevisionRef } from '~/api/types'
import { ChangeDialog } from '~/changes/ChangeDialog'
import { VersionFields } from '~/changes/VersionFields'
import { packageName } from '~/domain/collector'
import dialog from '~/ui/Dialog.module.css'
import { Section } from '~/ui/Section'
import { selectOf } from '~/ui/select'
import { EditLink } from './EditLink'
import classes from './GroupPage.module.css'

/** The collector that the group gives its hosts. A cluster without packages has no use for this section. */
export function Collector({ group }: { group: Group }) {
  const [isEditing, { open, close }] = useDisclosure(false)
  const names = useQuery({ ...packagesQuery, enabled: !SCOPE }).data?.map(packageName) ?? []
  if (!names.length || !group.configuration) return null
  return (
    <Section title="Collector" aside={<EditLink what="collector" onClick={open} />}>
      <p className={classes.remark}>
        {group.collector ? packageName(group.collector) : 'Each host runs its own.'}
        {group.blocked && group.settled?.collector !== group.configuration.collector && ' (blocked)'}
      </p>
      {isEditing && <CollectorDialog group={group} files={group.configuration} names={names} onClose={close} />}
    </Section>
  )
}

interface DialogProps {
  group: Group
  files: RevisionRef
  names: string[]
  onClose: () => void
}

/** Changes the collector, and with it the configuration, which a new collector may need. */
function CollectorDialog({ group, files, names, onClose }: DialogProps) {
  const [chosen, setChosen] = useState(group.collector ? packageName(group.collector) : '')
  const [choice, setChoice] = useState({ configuration: files.name, version: String(files.version) })
  const [name = '', version = ''] = chosen.split('@')
  const configuration = { name: choice.configuration, version: Number(choice.version) }
  const change = putGroup(group, { collector: chosen ? { name, version } : null, configuration })
  return (
    <ChangeDialog
      title={`Collector of ${group.name}`}
      verb="Roll out"
      change={configuration.version ? change : 'Choose a version of the configuration.'}
      hasDataGate={group.flow === 'on'}
      openRollout={group.rollout}
      size={780}
      onClose={onClose}
    >
      {() => (
        <div className={dialog.row}>
          <VersionFields {...choice} noVersion="Choose…" onChange={setChoice} />
          <NativeSelect
            label="Collector"
            {...selectOf(chosen, 'That of each host', names)}
            onChange={(event) => setChosen(event.currentTarget.value)}
          />
        </div>
      )}
    </ChangeDialog>
  )
}
