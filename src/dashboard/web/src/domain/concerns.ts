import type { Concern } from '~/api/types'
import type { Tone } from './tones'

interface ConcernLink {
  word: string
  to: '/groups' | '/agents' | '/cluster'
  filter?: string
  hash?: string
}

/** Links to the page where a problem can be fixed: its agents, its group, or the cluster. */
export function linkTo({ filter, groups, agents }: Concern): ConcernLink {
  if (filter) return { word: 'Show agents', to: '/agents', filter }
  if (groups.length) return { word: 'Review', to: '/groups', hash: groups[0] }
  return agents ? { word: 'Show agents', to: '/agents' } : { word: 'Show cluster', to: '/cluster' }
}

export const toneOf = ({ severity }: Concern): Tone => (severity === 'error' ? 'bad' : 'warn')
