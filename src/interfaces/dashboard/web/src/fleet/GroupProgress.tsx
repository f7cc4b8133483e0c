import type { Group } from '~/api/types'
import { agents, count, versionName } from '~/domain/format'
import { openQuarantine } from '~/domain/group'
import { is, printFilter } from '~/filter/terms'
import { ClusterLink } from '~/regions/ClusterLink'
import { FailedLink } from './FailedLink'

/** The members that have confirmed the group's version, and the agents that failed in its latest rollout. */
export function GroupProgress({ group }: { group: Group }) {
  const { name, region, configuration, confirmed, matched, failed, latest_rollout, rollout } = group
  const quarantine = openQuarantine(group)
  // After a rollout has ended, the two numbers may concern different versions.
  const where = quarantine ? ` on ${versionName(quarantine)}` : rollout ? '' : ' in the last rollout'
  return (
    <>
      <ClusterLink region={region} to="/agents" search={{ filter: printFilter([is('group', name)]) }}>
        {configuration ? `${count(confirmed)} of ${agents(matched)} confirmed` : agents(matched)}
      </ClusterLink>
      <FailedLink rollout={latest_rollout} failed={failed} region={region}>{`failed${where}`}</FailedLink>
    </>
  )
}
