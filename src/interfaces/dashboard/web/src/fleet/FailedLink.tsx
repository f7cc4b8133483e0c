import { count } from '~/domain/format'
import { is, printFilter } from '~/filter/terms'
import { ClusterLink } from '~/regions/ClusterLink'
import classes from './FailedLink.module.css'

interface Props {
  /** The id of the rollout. */
  rollout: string | null
  failed: number
  region?: string
  /** The words after the number. */
  children?: string
}

/** The number of agents that failed in a rollout. It links to them, even if they have recovered since. */
export const FailedLink = ({ rollout, failed, region, children = '' }: Props) =>
  rollout !== null &&
  failed > 0 && (
    <ClusterLink
      region={region}
      className={classes.failed}
      to="/agents"
      search={{ filter: printFilter([is('failed_in', rollout)]) }}
    >
      {`${count(failed)} ${children}`.trim()}
    </ClusterLink>
  )
