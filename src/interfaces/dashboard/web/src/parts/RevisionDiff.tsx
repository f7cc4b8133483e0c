import { useQuery } from '@tanstack/react-query'
import { revisionDiffQuery } from '~/api/groups'
import { UnifiedDiff } from '~/diff/Diff'
import { sentence } from '~/domain/format'
import { Coded } from '~/ui/Coded'
import { Loaded } from '~/ui/Loaded'
import classes from './VersionDiff.module.css'

/** The difference between two revisions of a group. `from` defaults to the one before `to`. */
export const RevisionDiff = ({ group, from, to }: { group: string; from?: number; to: number }) => (
  <Loaded query={useQuery(revisionDiffQuery(group, { from, to }))}>
    {({ text, notes }) => (
      <div className={classes.changes}>
        {text ? <UnifiedDiff text={text} place={`${group} revision ${to}`} /> : <p>The files are the same.</p>}
        {notes.map((note) => (
          <p key={note} className="quiet">
            <Coded text={sentence(note)} />
          </p>
        ))}
      </div>
    )}
  </Loaded>
)
