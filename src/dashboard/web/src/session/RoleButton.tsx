import type { ComponentProps } from 'react'
import { ActionButton } from '~/ui/ActionButton'
import { useDisabledReason, type Role } from './permission'

interface Props extends ComponentProps<typeof ActionButton> {
  needs: Role
}

/** A button that needs a role and a quorum, and explains why it is disabled. */
export function RoleButton({ needs, why, ...props }: Props) {
  const disabledReason = useDisabledReason(needs)
  return <ActionButton why={disabledReason ?? why} {...props} />
}
