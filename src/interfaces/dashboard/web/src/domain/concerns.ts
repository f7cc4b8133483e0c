import type { Concern } from '~/api/types'
import type { Tone } from './tones'

interface ConcernLink {
  label: string
  to: '/groups/$name' | '/agents' | '/cluster' | '/flow' | '/secrets' | '/settings' | '/change-requests/$id'
  search?: { filter: string }
  params?: { name: string } | { id: string }
}

/** Links to the page where a problem can be fixed. */
export function linkTo({ code, filter, groups: [name], agents, change_request: id }: Concern): ConcernLink {
  if (id) return { label: 'Review', to: '/change-requests/$id', params: { id } }
  if (code === 'data_loss') return { label: 'Show flow', to: '/flow' }
  if (code.startsWith('secrets_')) return { label: 'Show secrets', to: '/secrets' }
  if (code === 'notification_failing') return { label: 'Show notifications', to: '/settings' }
  // Held agents are released on the page of their group.
  if (name && (!filter || code === 'held')) return { label: 'Review', to: '/groups/$name', params: { name } }
  if (filter) return { label: 'Show agents', to: '/agents', search: { filter } }
  return agents ? { label: 'Show agents', to: '/agents' } : { label: 'Show cluster', to: '/cluster' }
}

export const toneOf = ({ severity, change_request }: Concern): Tone =>
  change_request ? 'busy' : severity === 'error' ? 'bad' : 'warn'
