import { Checkbox, TextInput } from '@mantine/core'
import type { ChangeOptions } from '~/api/changes'
import type { Effect } from '~/api/types'
import { isDelayed } from '~/domain/effect'
import { capitalize } from '~/domain/format'
import { PRESETS } from '~/domain/group'

interface Props {
  effect?: Effect
  /** The id of a rollout that the change must replace. */
  blockedBy?: string | null
  /** Whether the data gate watches the change, so that lost data could return agents. */
  hasDataGate?: boolean
  options: ChangeOptions
  onChange: (options: ChangeOptions) => void
}

/** Offers the ways around a plan that would delay a change. A chosen option stays visible, although the delay is gone. */
export function PlanOptions({ effect, blockedBy, hasDataGate, options, onChange }: Props) {
  const inherited = effect?.starts.flatMap(({ plan_of }) => plan_of ?? []).join()
  const replaceable = options.replaces || blockedBy || inherited
  const isUrgent = options.skip_plan !== undefined
  return (
    <>
      {replaceable && (
        <Checkbox
          label={
            replaceable.includes(',') ? 'End the open rollouts and their plans' : 'End the open rollout and its plan'
          }
          checked={options.replaces !== undefined}
          onChange={(event) =>
            onChange({ ...options, replaces: event.currentTarget.checked ? replaceable : undefined })
          }
        />
      )}
      {(isUrgent || (effect && isDelayed(effect))) && (
        <Checkbox
          label="Skip the plan"
          description="The change follows slow start, and its gates still apply."
          checked={isUrgent}
          onChange={(event) => onChange({ ...options, skip_plan: event.currentTarget.checked ? '' : undefined })}
        />
      )}
      {isUrgent && (
        <TextInput
          label="Reason"
          description="The audit log records it."
          value={options.skip_plan}
          onChange={(event) => onChange({ ...options, skip_plan: event.currentTarget.value })}
        />
      )}
      {(options.one_way || (hasDataGate && Boolean(effect?.starts.length))) && (
        <Checkbox
          label="One-way change"
          description="The gates only pause. Agents that lose data keep the revision until you roll back."
          checked={Boolean(options.one_way)}
          onChange={(event) => onChange({ ...options, one_way: event.currentTarget.checked || undefined })}
        />
      )}
    </>
  )
}

/** Names the options of a change in one line, which stands in for their folded fields. */
export function optionsText(effect: Effect | undefined, options: ChangeOptions, isRequest: boolean) {
  if (!effect) return ''
  const plans = effect.starts.map(({ plan, plan_of }) =>
    plan_of
      ? 'the plan of the open rollout'
      : plan === 'staged'
        ? 'in stages'
        : (PRESETS[plan]?.label.toLowerCase() ?? plan),
  )
  const approval = isRequest ? 'needs approval' : effect.approval?.length ? 'skips the approval' : 'no approval needed'
  const words = [
    ...new Set(plans),
    options.skip_plan !== undefined && 'skips the plan',
    options.expected_drop && 'drops data',
    options.one_way && 'one-way',
    approval,
  ]
  return capitalize(words.filter(Boolean).join(', '))
}
