import { useDisclosure } from '@mantine/hooks'
import { useNavigate } from '@tanstack/react-router'
import { rollOutNewest } from '~/api/configurations'
import { ChangeDialog } from '~/changes/ChangeDialog'
import { plural } from '~/domain/format'
import type { Use } from '~/domain/parts'
import { RoleButton } from '~/session/RoleButton'

/** Moves every group that uses a configuration to its newest version, as one change. */
export function UpdateAllButton({ name, newest, uses }: { name: string; newest: number; uses: Use[] }) {
  const [isOpen, { open, close }] = useDisclosure(false)
  const navigate = useNavigate()
  // Temporary parts keep their versions.
  const behind = uses.filter(({ version, part }) => version !== newest && !part?.until).map(({ group }) => group)
  return (
    <>
      <RoleButton needs="operator" why={behind.length ? undefined : 'No group has an older version.'} onClick={open}>
        Update all groups…
      </RoleButton>
      {isOpen && (
        <ChangeDialog
          title={`Roll out ${name}@${newest} to all its groups`}
          verb={(preview) => (preview ? `Roll out to ${plural(preview.groups.length, 'group')}` : 'Roll out')}
          change={rollOutNewest(name, newest)}
          hasDataGate={behind.some(({ flow }) => flow === 'on')}
          openRollout={[...new Set(behind.flatMap(({ rollout }) => rollout ?? []))].join()}
          size={580}
          onDone={() => navigate({ to: '/rollouts' })}
          onClose={close}
        >
          <p>Every group that has an older version, as its configuration or as a part, follows its own plan.</p>
        </ChangeDialog>
      )}
    </>
  )
}
