import { Button, Tooltip, type ButtonProps } from '@mantine/core'
import type { ReactNode } from 'react'

interface Props extends ButtonProps {
  /** The reason why the button is disabled, if it is. */
  why?: string
  type?: 'submit'
  onClick?: () => void
  children: ReactNode
}

/** A button that stays focusable while it is disabled, so that its tooltip can give the reason. */
export const ActionButton = ({ why, onClick, ...props }: Props) => (
  <Tooltip label={why} disabled={!why}>
    <Button
      {...props}
      data-disabled={why ? true : undefined}
      aria-disabled={Boolean(why)}
      onClick={why ? undefined : onClick}
    />
  </Tooltip>
)
