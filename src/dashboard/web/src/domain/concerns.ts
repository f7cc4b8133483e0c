import type { Concern } from '~/api/types'
import type { Tone } from './tones'

interface ConcernLink {
  label: string
  to: '/groups' | '/agents' | '/cluster'
  filter?: string
  hash?: string
}

/** Links to the page where a problem can be fixed: its agents, its group, or the cluster. */
export function linkTo({ filter, groups, agents }: Concern): ConcernLink {
  if (filter) return { label: 'Show agents', to: '/agents', filter }
  if (groups.length) return { label: 'Review', to: '/groups', hash: groups[0] }
  return agents ? { label: 'Show agents', to: '/agents' } : { label: 'Show cluster', to: '/cluster' }
}

export const toneOf = ({ severity }: Concern): Tone => (severity === 'error' ? 'bad' : 'warn')
