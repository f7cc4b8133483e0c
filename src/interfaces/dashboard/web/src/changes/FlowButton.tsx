import { NativeSelect } from '@mantine/core'
import { useDisclosure } from '@mantine/hooks'
import { useQuery } from '@tanstack/react-query'
import { useState } from 'react'
import { groupsQuery, putGroup } from '~/api/groups'
import type { Group } from '~/api/types'
import { FLOW_COST } from '~/domain/flow'
import { RoleButton } from '~/session/RoleButton'
import { selectOf } from '~/ui/select'
import { ChangeDialog } from './ChangeDialog'

/** Turns on the flow of this group, or of one that the operator chooses. */
export function FlowButton({ group }: { group?: Group }) {
  const [isOpen, { open, close }] = useDisclosure(false)
  return (
    <>
      <RoleButton needs="operator" variant={group ? undefined : 'filled'} onClick={open}>
        {group ? 'Turn on flow…' : 'Turn on for a group…'}
      </RoleButton>
      {isOpen && <FlowDialog given={group} onClose={close} />}
    </>
  )
}

function FlowDialog({ given, onClose }: { given?: Group; onClose: () => void }) {
  const [name, setName] = useState('')
  const groups = useQuery({ ...groupsQuery(), enabled: !given }).data?.filter(({ telemetry }) => telemetry === 'off')
  const group = given ?? groups?.find((candidate) => candidate.name === name)
  const lacks = groups?.length === 0 ? 'No group has flow off. Create one on the Groups page.' : 'Choose a group.'
  return (
    <ChangeDialog
      title={given ? `Turn on flow in ${given.name}` : 'Turn on flow'}
      verb="Turn on"
      change={group ? putGroup(group, { telemetry: 'on' }) : lacks}
      openRollout={group?.rollout}
      onClose={onClose}
    >
      <p>{FLOW_COST}</p>
      {!given && (
        <NativeSelect
          label="Group"
          {...selectOf(
            name,
            'Choose…',
            groups?.map((one) => one.name),
          )}
          onChange={(event) => setName(event.currentTarget.value)}
        />
      )}
    </ChangeDialog>
  )
}
