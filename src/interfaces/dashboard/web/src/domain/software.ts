/** The versions of the software that agents run. */

/** The name under which a node sums the rarest values of a key. */
const OTHERS = 'others'

const NUMERIC = new Intl.Collator('en', { numeric: true })
const bare = (version: string) => version.replace(/^v/, '')

export interface VersionCount {
  version: string
  agents: number
}

/** Returns the most common versions, the most common first, and the number of agents on all others. */
export function commonVersions(counts: Record<string, number> = {}, limit: number) {
  const versions = Object.entries(counts)
    .filter(([version]) => version !== OTHERS)
    .map(([version, agents]): VersionCount => ({ version, agents }))
    .sort((a, b) => b.agents - a.agents)
  const others = versions.slice(limit).reduce((sum, { agents }) => sum + agents, counts[OTHERS] ?? 0)
  return { common: versions.slice(0, limit), others }
}

export const newestFirst = (a: VersionCount, b: VersionCount) => NUMERIC.compare(bare(b.version), bare(a.version))
