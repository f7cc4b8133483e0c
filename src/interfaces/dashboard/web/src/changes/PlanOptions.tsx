import { Checkbox, TextInput } from '@mantine/core'
import type { ChangeOptions } from '~/api/changes'
import type { Effect } from '~/api/types'
import { isDelayed } from '~/domain/effect'

interface Props {
  effect?: Effect
  /** The id of a rollout that the change must replace. */
  blockedBy?: string | null
  options: ChangeOptions
  onChange: (options: ChangeOptions) => void
}

/** Offers the ways around a plan that would delay a change. A chosen option stays visible, although the delay is gone. */
export function PlanOptions({ effect, blockedBy, options, onChange }: Props) {
  const inherited = effect?.starts.flatMap(({ plan_of }) => plan_of ?? []).join()
  const replaceable = options.replaces || blockedBy || inherited
  const isUrgent = options.now !== undefined
  return (
    <>
      {replaceable && (
        <Checkbox
          label={`End rollout ${replaceable.replaceAll(',', ' and ')} together with its plan`}
          checked={options.replaces !== undefined}
          onChange={(event) =>
            onChange({ ...options, replaces: event.currentTarget.checked ? replaceable : undefined })
          }
        />
      )}
      {(isUrgent || (effect && isDelayed(effect))) && (
        <Checkbox
          label="This is an emergency: skip the plan and start now"
          description="The change follows slow start, and its gates still apply."
          checked={isUrgent}
          onChange={(event) => onChange({ ...options, now: event.currentTarget.checked ? '' : undefined })}
        />
      )}
      {isUrgent && (
        <TextInput
          label="Reason"
          description="The audit log records it."
          value={options.now}
          onChange={(event) => onChange({ ...options, now: event.currentTarget.value })}
        />
      )}
    </>
  )
}
