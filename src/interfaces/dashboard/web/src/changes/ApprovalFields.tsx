import { Checkbox, Textarea, TextInput } from '@mantine/core'
import type { ApprovalOptions } from '~/api/changes'
import type { Effect } from '~/api/types'
import { sentence } from '~/domain/format'
import { useIsAtLeast } from '~/session/permission'
import { Note } from '~/ui/Note'

/** The size of the longest comment that a node accepts. */
export const COMMENT_MAX = 512

interface Props {
  effect?: Effect
  options: ApprovalOptions
  onChange: (options: ApprovalOptions) => void
}

/** Says that a change needs approval, and asks for its reason. An administrator can skip the approval. */
export function ApprovalFields({ effect, options, onChange }: Props) {
  const isAdmin = useIsAtLeast('admin')
  if (!effect?.approval?.length) return null
  const skips = options.emergency !== undefined
  return (
    <>
      <Note tone="busy" title="A second person has to approve this change">
        {effect.approval.map(({ text }) => sentence(text)).join(' ')}
      </Note>
      {!skips && (
        <Textarea
          label="Reason for the change"
          description="The approver reads it beside the effect."
          rows={2}
          maxLength={COMMENT_MAX}
          value={options.comment ?? ''}
          onChange={(event) => onChange({ comment: event.currentTarget.value })}
        />
      )}
      {isAdmin && (
        <Checkbox
          label="Skip the approval in an emergency"
          checked={skips}
          onChange={(event) => onChange({ ...options, emergency: event.currentTarget.checked ? '' : undefined })}
        />
      )}
      {skips && (
        <TextInput
          label="Reason for skipping it"
          description="The audit log records it, and notifications announce it."
          value={options.emergency}
          onChange={(event) => onChange({ ...options, emergency: event.currentTarget.value })}
        />
      )}
    </>
  )
}
