import { useDebouncedValue } from '@mantine/hooks'
import { useQueries } from '@tanstack/react-query'
import { matchingMembersQuery } from '~/api/counts'
import type { Group, NewStage } from '~/api/types'
import { agents, count } from '~/domain/format'
import { stageSizes } from '~/domain/rollout'
import { Toned } from '~/ui/Toned'

const COUNT_AFTER_MS = 300

/** The size of a stage of a group's plan, which has no rollout that the node could preview. */
export function StageSize({ group, stages, index }: { group: Group; stages: NewStage[]; index: number }) {
  const selectors = stages.map(({ selector }) => selector ?? '')
  const text = JSON.stringify(selectors)
  const [settled] = useDebouncedValue(text, COUNT_AFTER_MS)
  const distinct = [...new Set(selectors)]
  const answers = useQueries({
    queries: distinct.map((selector) => ({
      ...matchingMembersQuery(group.name, selector),
      enabled: selector !== '' && settled === text,
    })),
  })
  const matches = selectors.map((selector) => answers[distinct.indexOf(selector)]?.data)
  const size = stageSizes(stages, group.agents, matches)[index]
  if (size === undefined) return <span className="quiet">–</span>
  if (size === 0)
    return selectors[index] ? <Toned tone="warn">No agent matches</Toned> : <span className="quiet">none</span>
  const estimate = `about ${index ? `${count(size)} more` : agents(size)}`
  return <span className="quiet">{selectors[index] ? agents(size) : estimate}</span>
}
