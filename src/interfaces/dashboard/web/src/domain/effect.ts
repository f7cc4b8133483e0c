/** The effect of a change in words. */
import type { Effect } from '~/api/types'
import { agents, count, listed, plannedTime, plural, sentence } from './format'
import { rolloutName } from './rollout'
import type { Tone } from './tones'

export interface EffectLine {
  tone: Tone
  text: string
}

const PLANS: Record<string, string> = {
  'slow-start': 'by slow start',
  'all-at-once': 'all at once',
  staged: 'in stages',
}

const ENDS: Record<string, string> = {
  rolling_back: 'is rolled back',
  rolled_back: 'is rolled back',
  cancelled: 'is cancelled',
  replaced: 'is replaced',
}

const line = (tone: Tone, text: string): EffectLine => ({ tone, text })

/** Returns the group that the unmanaged agents leave, if they end up in none and no other agent moves. */
const abandoningGroup = ({ moved: [move, ...others], unmanaged }: Effect) =>
  !others.length && move?.to === null && move.agents === unmanaged ? move.from : null

function agentLines(effect: Effect): EffectLine[] {
  const { changed, at_once, offline, unmanaged } = effect
  const lines: EffectLine[] = []
  if (changed > 0) {
    const pace = !at_once
      ? ''
      : at_once < changed
        ? `, ${count(at_once)} of them without waiting for a stage`
        : ' at once'
    lines.push(line('busy', `${plural(changed, 'agent gets', 'agents get')} another configuration${pace}.`))
  }
  if (unmanaged > 0) {
    const [their, them] = unmanaged === 1 ? ['its', 'it'] : ['their', 'them']
    const who = plural(unmanaged, 'agent becomes unmanaged and keeps', 'agents become unmanaged and keep')
    const from = abandoningGroup(effect)
    const cause = from ? `, because no group takes ${them} from ${from}` : ''
    lines.push(line('warn', `${who} ${their} configuration${cause}.`))
  }
  if (offline > 0) {
    const who = plural(offline, 'disconnected agent gets', 'disconnected agents get')
    lines.push(line('off', `${who} another configuration after reconnecting.`))
  }
  return lines.length ? lines : [line('ok', 'No agent gets another configuration.')]
}

/** Returns one line for each group that takes agents, and one for the agents that end up in no group. */
const moveLines = ({ moved }: Effect): EffectLine[] =>
  [...new Set(moved.map(({ to }) => to))].map((to) => {
    const moves = moved.filter((move) => move.to === to)
    const sources = moves.map(({ from, agents: number }, index) => {
      const amount = index ? count(number) : agents(number)
      return from ? `${amount} from ${from}` : `${amount} without a group`
    })
    const text = to ? `${to} takes ${listed(sources)}.` : `No group is left for ${listed(sources)}.`
    return line(moves.some(({ from }) => from) ? 'warn' : 'next', text)
  })

const rolloutLines = ({ starts, ends }: Effect): EffectLine[] => [
  ...ends.map(({ rollout, group, started_by, state }) =>
    line('warn', `Rollout ${rollout} in ${group}, which ${started_by} started, ${ENDS[state] ?? 'ends'}.`),
  ),
  ...starts.map(({ group, plan, plan_of, starts_at, ...release }) => {
    const how = plan_of ? `by the plan of rollout ${plan_of}, from its first stage` : (PLANS[plan] ?? plan)
    const when = starts_at ? `, starting ${plannedTime(starts_at)}` : ''
    return line('next', `${rolloutName(release)} is rolled out to ${group} ${how}${when}.`)
  }),
]

/** Describes an effect, beginning with the agents whose configuration changes. */
export function effectLines(effect: Effect): EffectLine[] {
  const { destinations, deleted_collectors = [], notes = [] } = effect
  const naming = (lead: string, names: string[]) => (names.length ? [line('warn', `${lead} ${listed(names)}.`)] : [])
  return [
    ...agentLines(effect),
    ...(abandoningGroup(effect) ? [] : moveLines(effect)),
    ...rolloutLines(effect),
    ...naming('Agents start sending data to', destinations.added),
    ...naming('Agents stop sending data to', destinations.removed),
    ...naming('The Kubernetes operator deletes', deleted_collectors),
    ...notes.map((note) => line('warn', sentence(note))),
  ]
}

/** Counts the agents that no plan protects from a change. */
export const exposedBy = ({ at_once, unmanaged }: Effect) => at_once + unmanaged

/** Whether stages, a start time or a change window delay the change. */
export const isDelayed = ({ starts }: Effect) => starts.some(({ plan, starts_at }) => plan === 'staged' || starts_at)
