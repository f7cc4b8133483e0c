import { IconAlertTriangle, IconBan, IconClock } from '@tabler/icons-react'
import type { AgentCredential } from '~/api/types'
import type { StateView } from './agent-state'

export const CREDENTIAL_KINDS: Record<AgentCredential['kind'], string> = {
  token: 'Shared token',
  secret: 'Own secret',
  certificate: 'Own certificate',
  foreign_certificate: 'Foreign certificate',
}

/** The states that the page points out. */
export const CREDENTIAL_STATES: Partial<Record<AgentCredential['state'], Pick<StateView, 'label' | 'tone' | 'icon'>>> =
  {
    pending: { label: 'Not used yet', tone: 'next', icon: IconClock },
    expired: { label: 'Expired', tone: 'warn', icon: IconAlertTriangle },
    revoked: { label: 'Revoked', tone: 'bad', icon: IconBan },
    ended: { label: 'Ended with its rule or team', tone: 'off', icon: IconBan },
  }
