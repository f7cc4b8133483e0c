import type { Revision } from '~/api/types'
import { dataSize, rate } from '~/domain/figures'
import { capitalize } from '~/domain/format'

/** The volume of the group before and after the rollout of a revision. */
export function VolumeChange({
  volume: { summary, before, after, measure },
}: {
  volume: NonNullable<Revision['volume']>
}) {
  const [earlier, later] = [before.bytes_per_second, after.bytes_per_second]
  return (
    <>
      <b>{capitalize(summary)}.</b> Records went from {rate(before.records_per_second)} to{' '}
      {rate(after.records_per_second)}
      {earlier !== null &&
        later !== null &&
        `, and bytes from ${dataSize(earlier)}/s to ${dataSize(later)}/s as ${measure}`}
      .
    </>
  )
}
