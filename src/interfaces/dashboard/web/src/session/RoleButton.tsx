import type { ComponentProps } from 'react'
import { ActionButton } from '~/ui/ActionButton'
import { useDisabledReason, type Role } from './permission'

interface Props extends ComponentProps<typeof ActionButton> {
  needs: Role
  /** The only kind of change that can be made in another cluster. */
  steersRollout?: boolean
}

/** A button that needs a role and a quorum, and explains why it is disabled. */
export function RoleButton({ needs, steersRollout, why, ...props }: Props) {
  const disabledReason = useDisabledReason(needs, steersRollout)
  return <ActionButton why={disabledReason ?? why} {...props} />
}
