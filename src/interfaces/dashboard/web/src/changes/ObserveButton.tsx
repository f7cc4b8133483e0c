import { NativeSelect } from '@mantine/core'
import { useDisclosure } from '@mantine/hooks'
import { useQuery } from '@tanstack/react-query'
import { useState } from 'react'
import { groupsQuery, putGroup } from '~/api/groups'
import type { Group } from '~/api/types'
import { FLOW_COST, VOLUME_COST } from '~/domain/flow'
import { SAMPLES_COST } from '~/domain/samples'
import { RoleButton } from '~/session/RoleButton'
import { selectOf } from '~/ui/select'
import { ChangeDialog } from './ChangeDialog'

const SUBJECTS = {
  flow: { needs: 'operator', cost: FLOW_COST },
  volume: { needs: 'operator', cost: VOLUME_COST },
  samples: { needs: 'admin', cost: SAMPLES_COST },
} as const

interface Props {
  subject: keyof typeof SUBJECTS
  group?: Group
}

/** Turns on flow, volume or samples in this group, or in one that the user chooses. */
export function ObserveButton({ subject, group }: Props) {
  const [isOpen, { open, close }] = useDisclosure(false)
  // Without any flow, this is the next step of the whole page.
  const isPrimary = subject === 'flow' && !group
  return (
    <>
      <RoleButton needs={SUBJECTS[subject].needs} variant={isPrimary ? 'filled' : undefined} onClick={open}>
        {isPrimary ? 'Turn on for a group…' : `Turn on ${subject}…`}
      </RoleButton>
      {isOpen && <ObserveDialog subject={subject} group={group} onClose={close} />}
    </>
  )
}

function ObserveDialog({ subject, group: given, onClose }: Props & { onClose: () => void }) {
  const { cost } = SUBJECTS[subject]
  const [name, setName] = useState('')
  const groups = useQuery({ ...groupsQuery(), enabled: !given }).data?.filter((one) => one[subject] !== 'on')
  const group = given ?? groups?.find((candidate) => candidate.name === name)
  const lacks = groups?.length === 0 ? `No group has ${subject} off. Create one on the Groups page.` : 'Choose a group.'
  return (
    <ChangeDialog
      title={given ? `Turn on ${subject} in ${given.name}` : `Turn on ${subject}`}
      verb="Turn on"
      change={group ? putGroup(group, { [subject]: 'on' }) : lacks}
      openRollout={group?.rollout}
      onClose={onClose}
    >
      <p>{cost}</p>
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
