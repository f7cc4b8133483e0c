/**
 * The clusters that this tab shows: its own, `/clusters/NAME/…` or `/clusters/all/…`. Changing the scope loads the
 * page again, so that no cached data or open dialog of one cluster is used for another.
 */
const [base = '', name] = /^\/clusters\/([a-z0-9-]+)(?=\/|$)/.exec(globalThis.location?.pathname ?? '') ?? []

/** The prefix of all paths of this tab. */
export const BASE = base
/** The name of another cluster, `all`, or undefined for this cluster. */
export const SCOPE = name
export const IS_ALL = SCOPE === 'all'

/** Returns the value of `region` for a call. The node refuses calls that do not cross regions. */
export function regionOf(path: string) {
  if (/^\/api\/v1\/(session|regions)/.test(path)) return undefined
  // Suggestions cannot be merged; those of this cluster are better than none.
  if (IS_ALL) return path.endsWith('/suggestions') ? undefined : '*'
  return SCOPE
}

/** Whether a page can be shown for other clusters. */
export const crossesRegions = (path: string) => /^\/(flow|agents(\/.*)?|groups(\/.*)?|rollouts(\/\d+)?)?$/.test(path)

/** Returns the prefix of the pages of a cluster, given the name of this one. */
export const baseOf = (region: string | undefined, own: string | null | undefined) =>
  region === (own ?? 'local') ? '' : `/clusters/${region}`
