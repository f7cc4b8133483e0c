/** The changes of revision that a chart marks. */
import type { FlowSeries, RevisionMarker } from '~/api/types'
import type { Marker } from '~/charts/markers'
import { revisionName } from '~/domain/format'

const changeOf = ({ group, from, to }: RevisionMarker) =>
  `${group} ${(from?.revision_number ?? 0) > (to.revision_number ?? Infinity) ? 'back to ' : ''}${revisionName(to)}`

/**
 * Labels the markers that change the files of a group. A first assignment changes no version, and neither does a
 * rollout that only switches flow, or that continues the one before it.
 */
export function markersOf({ markers }: FlowSeries, isShort = false): Marker[] {
  const changes = markers.filter(({ from, to }) => from && from.hash !== to.hash)
  const isRepeated = ({ group, to }: RevisionMarker, index: number) =>
    changes.slice(0, index).findLast((earlier) => earlier.group === group)?.to.hash === to.hash
  return changes
    .filter((marker, index) => !isRepeated(marker, index))
    .map((marker) => ({ at: marker.at, label: isShort ? revisionName(marker.to) : changeOf(marker) }))
}
