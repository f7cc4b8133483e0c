import { IconPlus } from '@tabler/icons-react'
import { useState } from 'react'
import { putGroup } from '~/api/groups'
import type { Group, Part } from '~/api/types'
import { ChangeDialog } from '~/changes/ChangeDialog'
import { PARTS_MAX } from '~/domain/parts'
import { ActionButton } from '~/ui/ActionButton'
import { PartFields } from './PartFields'
import classes from './PartsDialog.module.css'

/** Adds, changes, orders and removes the parts of a group, as one change. */
export function PartsDialog({ group, onClose }: { group: Group; onClose: () => void }) {
  // The request must fail if somebody else changes the group while the dialog is open.
  const [{ name, resource_version, configuration, parts: original = [] }] = useState(group)
  const [rows, setRows] = useState(original.map((part, id) => ({ id, part })))
  const parts = rows.map(({ part }) => part)
  const add = () => setRows([...rows, { id: Math.max(-1, ...rows.map(({ id }) => id)) + 1, part: { name: '' } }])
  const edit = (index: number, part: Part) => setRows(rows.with(index, { ...rows[index]!, part }))
  const moveUp = (index: number) => setRows(rows.toSpliced(index - 1, 2, rows[index]!, rows[index - 1]!))
  const change = () => {
    if (parts.some((part) => !part.name)) return 'Choose a configuration for each part.'
    if (JSON.stringify(parts) === JSON.stringify(original)) return 'Add or change a part to see the effect.'
    return putGroup(group, { parts }, resource_version)
  }
  return (
    <ChangeDialog
      title={`Parts of ${name}`}
      verb="Save parts"
      change={change()}
      hasDataGate={group.flow === 'on'}
      openRollout={group.rollout}
      size={860}
      onClose={onClose}
    >
      <p>
        Parts are merged into {configuration?.name}@{configuration?.version} in this order, temporary ones last. Two
        values for one setting are refused, unless the later part overrides.
      </p>
      {rows.length > 0 && (
        <div className={classes.parts}>
          <div aria-hidden>
            {['Configuration', 'Version', 'Selector', 'Stays'].map((label) => (
              <span key={label}>{label}</span>
            ))}
          </div>
          {rows.map(({ id, part }, index) => (
            <PartFields
              key={id}
              number={index + 1}
              part={part}
              onChange={(next) => edit(index, next)}
              onMoveUp={index ? () => moveUp(index) : undefined}
              onRemove={() => setRows(rows.toSpliced(index, 1))}
            />
          ))}
        </div>
      )}
      <div>
        <ActionButton
          leftSection={<IconPlus size={15} />}
          why={rows.length < PARTS_MAX ? undefined : `A group can have ${PARTS_MAX} parts.`}
          onClick={add}
        >
          Add a part
        </ActionButton>
      </div>
    </ChangeDialog>
  )
}
