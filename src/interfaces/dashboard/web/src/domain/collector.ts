import {
  IconAlertCircleFilled,
  IconCircleCheckFilled,
  IconCircleDashed,
  IconCircleHalf2,
  IconClock,
  IconDownload,
  IconPackage,
} from '@tabler/icons-react'
import type { AgentCollector } from '~/api/types'
import type { StateView } from './agent-state'

/** How far an agent is with the collector of its group. */
export const COLLECTOR_STATES = {
  running: { label: 'Running', tone: 'ok', icon: IconCircleCheckFilled, about: 'Runs the collector of its group.' },
  starting: { label: 'Starting', tone: 'busy', icon: IconCircleHalf2, about: 'Is switching to the collector.' },
  stored: { label: 'Stored', tone: 'next', icon: IconPackage, about: 'Has the collector, and waits for its stage.' },
  downloading: { label: 'Downloading', tone: 'busy', icon: IconDownload, about: 'Its old collector keeps running.' },
  waiting: { label: 'Waiting', tone: 'next', icon: IconClock, about: 'Waits for its turn to download, or is offline.' },
  failed: { label: 'Failed', tone: 'bad', icon: IconAlertCircleFilled, about: 'Cannot store or run the collector.' },
  unmanaged: {
    label: 'Keeps its own',
    tone: 'off',
    icon: IconCircleDashed,
    about: 'Its supervisor takes no collector.',
  },
} satisfies Record<AgentCollector['state'], StateView>

const ERRORS: Record<string, string> = {
  no_file: 'the package has no file for the platform',
  no_space: 'the disk of the host is too full',
  download: 'the download has failed',
  checksum: 'the file is not the one that was signed',
  untrusted: 'the host does not trust the package',
  not_executable: 'the host cannot run the program',
  refused: 'the collector refuses the configuration',
  exited: 'the collector did not keep running',
  rollback_failed: 'the previous collector does not start either',
}

/** Returns the state of a collector, with a label that adds its progress or its error. */
export function collectorStatus({ state, percent, error }: AgentCollector): StateView {
  const view = COLLECTOR_STATES[state]
  const detail = error ? (ERRORS[error] ?? error) : percent == null ? '' : `${percent} %`
  return { ...view, label: detail ? `${view.label}: ${detail}` : view.label }
}

export const packageName = ({ name, version }: { name: string; version: string }) => `${name}@${version}`
