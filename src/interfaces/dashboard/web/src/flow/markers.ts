/** The changes of version that a chart marks. */
import type { FlowSeries, VersionMarker } from '~/api/types'
import type { Marker } from '~/charts/markers'
import { versionName } from '~/domain/format'

const changeOf = ({ from, to }: VersionMarker) =>
  from?.name === to.name && from.version !== to.version ? `${versionName(from)} → ${to.version}` : versionName(to)!

/**
 * Labels the markers that change the files of a group. A first assignment changes no version, and neither does a
 * rollout that only switches telemetry, or that continues the one before it.
 */
export function markersOf({ markers }: FlowSeries, isShort = false): Marker[] {
  const changes = markers.filter(({ from, to }) => from && from.hash !== to.hash)
  const isRepeated = ({ group, to }: VersionMarker, index: number) =>
    changes.slice(0, index).findLast((earlier) => earlier.group === group)?.to.hash === to.hash
  return changes
    .filter((marker, index) => !isRepeated(marker, index))
    .map((marker) => ({ at: marker.at, label: isShort ? versionName(marker.to)! : changeOf(marker) }))
}
