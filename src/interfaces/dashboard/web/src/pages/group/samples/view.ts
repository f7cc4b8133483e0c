import { useQuery } from '@tanstack/react-query'
import { getRouteApi } from '@tanstack/react-router'
import { groupSamplesQuery } from '~/api/samples'
import type { Group } from '~/api/types'

const route = getRouteApi('/groups/$name')

/** Reads and changes the sample, the compared version and the place in the URL. The newest sample is the default. */
export function useView(group: Group) {
  const { sample: id, compare, step, pipeline, show } = route.useSearch()
  const navigate = route.useNavigate()
  const query = useQuery(groupSamplesQuery(group.name))
  const sample = query.data?.items.find((one) => !id || one.id === id)
  return {
    query,
    sample,
    /** Whether the URL names a sample that does not exist. */
    isMissing: Boolean(id && query.data && !sample),
    compare,
    place: { step, pipeline, show },
    /** Every parameter that `next` lacks is removed. */
    go: (next: { sample?: string; compare?: string; step?: string; pipeline?: string; show?: string }) =>
      navigate({ search: { tab: 'samples', ...next }, replace: true, resetScroll: false }),
  }
}
