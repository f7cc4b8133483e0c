/** The states of a group or a configuration that a source owns. */
import {
  IconAlertTriangle,
  IconBan,
  IconCheck,
  IconCircleDashed,
  IconPencil,
  IconPlayerPause,
} from '@tabler/icons-react'
import type { SourceOwnership } from '~/api/types'
import type { StateView } from './agent-state'

type SyncView = Omit<StateView, 'about'>

const STATES: Record<SourceOwnership['state'], SyncView> = {
  in_sync: { label: 'In sync', tone: 'off', icon: IconCheck },
  drifted: { label: 'Drifted: changed by hand', tone: 'warn', icon: IconPencil },
  blocked: { label: 'Blocked by a gate', tone: 'warn', icon: IconBan },
  unlisted: { label: 'Unlisted: pruning deletes it', tone: 'warn', icon: IconCircleDashed },
  held: { label: 'Out of sync: a part is withheld', tone: 'warn', icon: IconBan },
  failing: { label: 'Out of sync: the last attempt failed', tone: 'warn', icon: IconAlertTriangle },
  stale: { label: 'Unknown: it has stopped reporting', tone: 'warn', icon: IconCircleDashed },
  suspended: { label: 'Suspended', tone: 'warn', icon: IconPlayerPause },
}

/** A newer node may report an unknown state. */
export const syncView = ({ state }: SourceOwnership): SyncView =>
  STATES[state] ?? { label: state, tone: 'off', icon: IconCircleDashed }

/** Returns the name of the source whose next `apply` would undo an edit by hand. */
export const ownerOf = (source?: SourceOwnership) => (source?.state === 'unlisted' ? undefined : source?.name)
