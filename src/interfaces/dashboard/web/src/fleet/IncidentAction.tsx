import { Button } from '@mantine/core'
import type { LinkProps } from '@tanstack/react-router'
import { lazy, Suspense } from 'react'
import { SCOPE } from '~/api/scope'
import type { Incident } from '~/api/types'
import { isHeld } from '~/domain/data-gate'
import { useOpenRollouts } from '~/flow/GateNote'
import { ClusterLink } from '~/regions/ClusterLink'
import { useCanOpenGroup, useTeam } from '~/session/team'

const RollBackButton = lazy(() => import('~/changes/RollBackButton'))

type Target = Pick<LinkProps, 'to' | 'params' | 'search'> & { label: string }

/** Returns the page on which a person can act on an incident. */
function targetOf({ kind, group, groups, rollout, filter, signals }: Incident, isOpenRollout: boolean): Target {
  // An incident has no group if the user's team may not open it.
  const isAboutRollout = isOpenRollout || (kind === 'agents_reverted' && Boolean(group))
  if (rollout && isAboutRollout) return { label: 'Show rollout', to: '/rollouts/$id', params: { id: rollout } }
  if (['no_quorum', 'node_down'].includes(kind))
    return { label: 'Show cluster', to: '/admin/$subject', params: { subject: 'cluster' } }
  if (kind === 'monitoring_gap' || signals.length || kind === 'data_loss')
    return { label: 'Show flow', to: '/flow', search: { focus: group ?? undefined, signal: signals[0] } }
  if (group && (!filter || kind === 'rollout_stopped' || kind === 'agents_stuck'))
    return { label: 'Review', to: '/groups/$name', params: { name: group } }
  if (kind === 'source_failing') return { label: 'Show groups', to: '/groups' }
  if (kind === 'drift')
    return groups.length
      ? { label: 'Show groups', to: '/groups' }
      : { label: 'Show configurations', to: '/configurations' }
  return { label: 'Show agents', to: '/agents', search: { filter: filter ?? undefined } }
}

/** The one action of an incident. */
export function IncidentAction({ incident }: { incident: Incident }) {
  const { region, group } = incident
  const team = useTeam()
  const canOpenGroup = useCanOpenGroup()
  const rollout = useOpenRollouts()?.find((one) => one.id === incident.rollout && one.region === region)
  if (rollout && !SCOPE && isHeld(rollout) && rollout.data.verdict === 'losing')
    return (
      <Suspense>
        <RollBackButton rollout={rollout} />
      </Suspense>
    )
  const { label, ...link } = targetOf({ ...incident, group: canOpenGroup(group) ? group : null }, Boolean(rollout))
  if (team && link.to === '/admin/$subject') return null
  return (
    <Button
      renderRoot={({ className, style, children }) => (
        <ClusterLink {...{ region, className, style, children }} {...link} />
      )}
    >
      {label}
    </Button>
  )
}
