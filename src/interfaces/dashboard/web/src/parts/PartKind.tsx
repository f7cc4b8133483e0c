import type { Part } from '~/api/types'
import { TimeLeft } from '~/ui/Time'

/** Says whether a group has a configuration as its own or as a part, and on which terms. */
export function PartKind({ part }: { part?: Part }) {
  if (!part) return 'Configuration'
  return (
    <>
      {part.override ? 'Overriding part' : 'Part'}
      {part.until && (
        <p className="quiet">
          <TimeLeft until={part.until} /> left
        </p>
      )}
    </>
  )
}

/** The members of a group that get a part. */
export const Recipients = ({ part }: { part?: Part }) => (part?.selector ? <code>{part.selector}</code> : 'All members')
