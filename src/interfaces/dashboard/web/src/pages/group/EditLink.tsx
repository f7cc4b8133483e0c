import { Button } from '@mantine/core'
import type { ReactNode } from 'react'
import { RoleButton } from '~/session/RoleButton'

const AS_LINK = { variant: 'transparent', h: 'auto', p: 0, bd: 0, fz: 'inherit', fw: 400, c: 'var(--accent-text)' }

/** A button in the heading of a section. */
export const HeadingButton = (props: { onClick: () => void; children: ReactNode }) => <Button {...AS_LINK} {...props} />

/** The button in the heading of a section that opens its editor. */
export const EditLink = ({ what, onClick }: { what: string; onClick: () => void }) => (
  <RoleButton needs="operator" aria-label={`Edit ${what}`} {...AS_LINK} onClick={onClick}>
    Edit
  </RoleButton>
)
