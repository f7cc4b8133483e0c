import { Checkbox, TextInput } from '@mantine/core'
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

/** Lets an administrator skip the approval that a change needs. */
export function SkipApproval({ effect, options, onChange }: Props) {
  const isAdmin = useIsAtLeast('admin')
  if (!effect?.approval?.length || !isAdmin) return null
  const skips = options.skip_approval !== undefined
  return (
    <>
      <Checkbox
        label="Skip the approval"
        checked={skips}
        onChange={(event) => onChange({ ...options, skip_approval: event.currentTarget.checked ? '' : undefined })}
      />
      {skips && (
        <TextInput
          label="Reason for skipping it"
          description="The audit log records it, and notifications announce it."
          value={options.skip_approval}
          onChange={(event) => onChange({ ...options, skip_approval: event.currentTarget.value })}
        />
      )}
    </>
  )
}

/** Says why a change needs approval, if it does. */
export const ApprovalNote = ({ effect }: { effect?: Effect }) =>
  Boolean(effect?.approval?.length) && (
    <Note tone="busy" title="A second person has to approve this change">
      {effect?.approval?.map(({ group, text }) => sentence(text, [group])).join(' ')}
    </Note>
  )

export const CommentField = ({ effect, options, isNeeded, onChange }: Props & { isNeeded: boolean }) => (
  <TextInput
    aria-label="Comment"
    aria-required={isNeeded}
    description={isNeeded && 'This change needs a comment, because a source owns what it edits.'}
    placeholder={`Why? Your comment appears in the ${effect?.approval?.length ? 'change request' : 'timeline'}.`}
    maxLength={COMMENT_MAX}
    value={options.comment ?? ''}
    onChange={(event) => onChange({ ...options, comment: event.currentTarget.value })}
  />
)
