import { Checkbox, NumberInput, SegmentedControl, TextInput } from '@mantine/core'
import { percentsProblem, type PlanDraft } from './plan'
import classes from './RollOutDialog.module.css'

/** Edits the sizes, soak times and gates of a staged rollout. */
export function PlanForm({ draft, onChange }: { draft: PlanDraft; onChange: (draft: PlanDraft) => void }) {
  const set = (part: Partial<PlanDraft>) => onChange({ ...draft, ...part })
  return (
    <div className={classes.plan}>
      <TextInput
        label="Stages in % of the group"
        value={draft.percents}
        error={percentsProblem(draft)}
        onChange={(event) => set({ percents: event.currentTarget.value })}
      />
      <NumberInput
        label="Watch each stage for (minutes)"
        min={0}
        max={10_080}
        allowDecimal={false}
        value={draft.soakMinutes}
        onChange={(value) => set({ soakMinutes: Number(value) })}
      />
      <TextInput
        label="Canaries first (selector, optional)"
        placeholder="canary=yes"
        value={draft.canary}
        onChange={(event) => set({ canary: event.currentTarget.value })}
      />
      <TextInput
        label="Start (optional)"
        type="datetime-local"
        value={draft.startAt}
        onChange={(event) => set({ startAt: event.currentTarget.value })}
      />
      <div>
        <p id="on-gate">When too many agents fail</p>
        <SegmentedControl
          aria-labelledby="on-gate"
          value={draft.onGate}
          onChange={(onGate) => set({ onGate: onGate as PlanDraft['onGate'] })}
          data={[
            { value: 'rollback', label: 'Roll back' },
            { value: 'pause', label: 'Pause' },
          ]}
        />
      </div>
      <Checkbox
        label="I open each next stage"
        checked={draft.isManual}
        onChange={(event) => set({ isManual: event.currentTarget.checked })}
      />
    </div>
  )
}
