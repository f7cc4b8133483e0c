/** The plan of a staged rollout, as a person writes it down. */
import type { NewRollout, NewStage } from '~/api/types'

export interface PlanDraft {
  /** Percentages, such as `10, 50, 100`. */
  percents: string
  /** Agents that get the version before all others. */
  canary: string
  soakMinutes: number
  /** Whether an operator opens each stage after the first. */
  isManual: boolean
  onGate: 'rollback' | 'pause'
  /** Local time, as `datetime-local` writes it; empty for now. */
  startAt: string
}

export const NEW_PLAN: PlanDraft = {
  percents: '10, 50, 100',
  canary: '',
  soakMinutes: 10,
  isManual: false,
  onGate: 'rollback',
  startAt: '',
}

const STAGES_MAX = 10

/** Validates the percentages. */
export function percentsProblem({ percents, canary }: PlanDraft): string | undefined {
  const numbers = percents.split(',').map((part) => Number(part.replace('%', '').trim() || NaN))
  if (numbers.some((number) => !(number > 0 && number <= 100))) return 'Numbers from 1 to 100, with commas between them'
  if (numbers.some((number, index) => index > 0 && number <= numbers[index - 1]!))
    return 'Each stage has to be larger than the one before'
  if (numbers.at(-1) !== 100) return 'The last stage has to be 100'
  if (numbers.length + (canary.trim() ? 1 : 0) > STAGES_MAX) return `At most ${STAGES_MAX} stages`
  return undefined
}

export function planOf(draft: PlanDraft): Pick<NewRollout, 'stages' | 'on_gate' | 'start_at'> {
  const { percents, canary, soakMinutes, isManual, onGate, startAt } = draft
  const common = { soak_seconds: soakMinutes * 60, advance: isManual ? ('manual' as const) : ('auto' as const) }
  const stages: NewStage[] = percents.split(',').map((part) => ({ percent: Number(part.replace('%', '')), ...common }))
  if (canary.trim()) stages.unshift({ name: 'Canary', selector: canary.trim(), ...common })
  // Nothing follows the last stage.
  stages[stages.length - 1] = { percent: 100 }
  return { stages, on_gate: onGate, start_at: startAt ? new Date(startAt).toISOString() : undefined }
}
