import type { ReactNode } from 'react'
import { Note } from './Note'

interface Props {
  error: Error & { isUncertain?: boolean }
  /** The title if the action certainly had no effect. */
  title: string
  actions?: ReactNode
}

/** The error of an action. */
export const Failure = ({ error, title, actions }: Props) => (
  <Note tone="bad" title={error.isUncertain ? 'The outcome is unknown' : title} actions={actions}>
    <span role="alert">
      {error.message}
      {error.isUncertain && ' Trying again is safe: the action happens at most once.'}
    </span>
  </Note>
)
