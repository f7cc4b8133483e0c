/** The form of a plan, and its translation from and into the API. The node validates the plan. */
import type { StagedPlan } from '~/api/types'
import { capitalize, exactDuration } from '~/domain/format'
import { DEFAULT_GATES } from '~/domain/rollout'

export const STAGES_MAX = 10
export const DAYS = ['mon', 'tue', 'wed', 'thu', 'fri', 'sat', 'sun'] as const

export interface StageDraft {
  name: string
  /** A percentage such as `10 %`, or a selector. */
  covers: string
  /** A duration such as `30 min`; empty for none. */
  soak: string
  isManual: boolean
}

export interface PlanDraft {
  stages: StageDraft[]
  gates: Record<keyof typeof DEFAULT_GATES, string>
  requiresData: boolean
  onGate: 'rollback' | 'pause'
  /** A time in the browser's zone; null to start at once. */
  startAt: string | null
  hasWindow: boolean
  window: { days: (typeof DAYS)[number][]; from: string; to: string; time_zone: string }
}

/** Messages by the JSON pointer of their field in the request. */
export type FieldErrors = Record<string, string>

export interface FieldsProps {
  draft: PlanDraft
  errors: FieldErrors
  /** Whether this is the plan of a group, which has no start time. */
  isOfGroup?: boolean
  onChange: (change: Partial<PlanDraft>) => void
}

export const newStage = (covers: string, soak = ''): StageDraft => ({ name: '', covers, soak, isManual: false })

const SUGGESTED: StagedPlan = {
  stages: [{ percent: 10, soak_seconds: 600 }, { percent: 50, soak_seconds: 600 }, { percent: 100 }],
}

/** Fills the form with a plan, or with a suggestion if there is none. */
export function draftOf(plan: StagedPlan | null | undefined, timeZone: string): PlanDraft {
  const { stages, gates, on_gate, window } = plan ?? SUGGESTED
  const { require_data = false, ...numbers } = { ...DEFAULT_GATES, ...gates }
  const limits = Object.entries(numbers).map(([key, limit]) => [key, String(limit)])
  return {
    stages: stages.map(({ name, selector, percent, soak_seconds, promotion }) => ({
      name: name ?? '',
      covers: selector ?? `${percent} %`,
      soak: soak_seconds ? exactDuration(soak_seconds) : '',
      isManual: promotion === 'manual',
    })),
    gates: Object.fromEntries(limits),
    requiresData: require_data,
    onGate: on_gate ?? 'rollback',
    startAt: null,
    hasWindow: Boolean(window),
    window: window
      ? { ...window, days: window.days ?? [...DAYS], to: window.to.replace('24:00', '00:00') }
      : { days: DAYS.slice(0, 5), from: '09:00', to: '17:00', time_zone: timeZone },
  }
}

/** Assigns the node's errors to fields. In a group, the plan is below `/plan`. */
export const rejectedFields = (details: { pointer?: string | null; detail: string }[] = []): FieldErrors =>
  Object.fromEntries(details.map(({ pointer, detail }) => [pointer?.replace(/^\/plan/, ''), capitalize(detail)]))

const UNIT_SECONDS: Record<string, number> = { s: 1, m: 60, min: 60, h: 3_600, d: 86_400 }

/** Returns the plan, which is valid only if there are no errors. An unreadable field never becomes a default. */
export function parseDraft(draft: PlanDraft) {
  const errors: FieldErrors = {}
  const integer = (text: string, pointer: string) => {
    if (!/^\d{1,9}$/.test(text.trim())) errors[pointer] = 'Enter a whole number.'
    return Number(text)
  }
  const seconds = (text: string, pointer: string) => {
    const [, amount, unit] = /^(\d+) *(s|min|m|h|d)$/.exec(text.trim()) ?? []
    if (unit) return Number(amount) * UNIT_SECONDS[unit]!
    if (Number(text) !== 0) errors[pointer] = 'Enter a time such as 30 min or 8 h.'
    return 0
  }
  const stages = draft.stages.map(({ name, covers, soak, isManual }, index) => {
    const percent = /^([-\d.,]+) *%?$/.exec(covers.trim())?.[1]
    if (!covers.trim()) errors[`/stages/${index}/selector`] = 'Enter a percentage or a selector.'
    return {
      name: name.trim() || undefined,
      ...(percent ? { percent: integer(percent, `/stages/${index}/percent`) } : { selector: covers.trim() }),
      soak_seconds: seconds(soak, `/stages/${index}/soak_seconds`),
      promotion: isManual ? ('manual' as const) : ('auto' as const),
    }
  })
  // `toJSON` returns null for an invalid date.
  const startAt = draft.startAt === null ? undefined : new Date(draft.startAt).toJSON()
  if (startAt === null) errors['/start_at'] = 'Enter a date and a time.'
  const limits = Object.entries(draft.gates).map(([key, text]) => [key, integer(text, `/gates/${key}`)])
  const plan: StagedPlan = {
    stages,
    gates: { ...Object.fromEntries(limits), require_data: draft.requiresData },
    on_gate: draft.onGate,
    // A time field cannot hold 24:00.
    window: draft.hasWindow ? { ...draft.window, to: draft.window.to.replace('00:00', '24:00') } : undefined,
  }
  return { plan, startAt, errors }
}
