import { useState } from 'react'
import { putGroup } from '~/api/groups'
import type { Group, PlanPreset } from '~/api/types'
import { ChangeDialog } from '~/changes/ChangeDialog'
import { PlanField } from '~/changes/PlanField'
import { LOCAL_ZONE } from '~/domain/format'
import { stagedPlan } from '~/domain/group'
import { draftOf, parseDraft, rejectedFields, type FieldsProps } from '~/plan/draft'
import { GateFields } from '~/plan/GateFields'
import form from '~/plan/Plan.module.css'
import { ScheduleFields } from '~/plan/ScheduleFields'
import { StageFields } from '~/plan/StageFields'
import { StageSize } from '~/plan/StageSize'

const STAGED = {
  label: 'In stages',
  description: 'To the agents of one stage after another, with soak times, gates and a change window.',
} as const

/** Edits the plan that every change of a group follows. */
export function PlanDialog({ group, onClose }: { group: Group; onClose: () => void }) {
  const [resourceVersion] = useState(group.resource_version)
  const [kind, setKind] = useState<PlanPreset | 'staged'>(typeof group.plan === 'object' ? 'staged' : group.plan)
  const [draft, setDraft] = useState(() => draftOf(stagedPlan(group.plan), LOCAL_ZONE))
  const { plan, errors } = parseDraft(draft)
  const change = () => {
    if (kind !== 'staged') return putGroup(group, { plan: kind }, resourceVersion)
    return Object.keys(errors).length ? 'Correct the marked fields.' : putGroup(group, { plan }, resourceVersion)
  }
  return (
    <ChangeDialog
      title={`Rollout plan of ${group.name}`}
      verb="Save plan"
      change={change()}
      size={1080}
      onClose={onClose}
    >
      {({ problem }) => {
        const fields: FieldsProps = {
          draft,
          errors: { ...rejectedFields(problem?.details), ...errors },
          onChange: (part) => setDraft({ ...draft, ...part }),
        }
        return (
          <>
            <PlanField value={kind} extra={{ staged: STAGED }} onChange={setKind} />
            {kind === 'staged' && (
              <div className={form.form}>
                <StageFields
                  {...fields}
                  sizeOf={(index) => <StageSize group={group} stages={plan.stages} index={index} />}
                />
                <div className={form.columns}>
                  <GateFields {...fields} />
                  <ScheduleFields {...fields} isOfGroup />
                </div>
              </div>
            )}
          </>
        )
      }}
    </ChangeDialog>
  )
}
