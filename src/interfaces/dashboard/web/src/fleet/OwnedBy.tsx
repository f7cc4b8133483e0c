import type { SourceOwnership } from '~/api/types'
import { exactTime } from '~/domain/format'
import { syncView } from '~/domain/sources'
import { Status } from '~/ui/Status'

function describeAttempt({ at, error, withheld }: NonNullable<SourceOwnership['last_attempt']>) {
  const problems = [...(error?.split('\n') ?? []), ...withheld]
  return `Last attempt ${exactTime(at)}${problems.length ? `: ${problems.join('; ')}` : ''}`
}

/** The source that owns a group or a configuration, with its commit and whether the two agree. */
export const OwnedBy = ({ source }: { source?: SourceOwnership }) =>
  source && (
    <p>
      From source {source.name}
      {source.commit && (
        <>
          {' at '}
          <code title={`${source.commit}, applied ${exactTime(source.applied_at)}`}>{source.commit.slice(0, 7)}</code>
        </>
      )}
      &emsp;
      <Status view={syncView(source)} />
      {source.last_attempt && (
        <>
          <br />
          {describeAttempt(source.last_attempt)}
        </>
      )}
    </p>
  )
