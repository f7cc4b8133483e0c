import { Checkbox, Radio, TextInput } from '@mantine/core'
import { Section } from '~/ui/Section'
import type { FieldsProps, PlanDraft } from './draft'
import classes from './Plan.module.css'

const FIELDS: [keyof PlanDraft['gates'], string][] = [
  ['failed_percent', 'Failed, %'],
  ['unhealthy_percent', 'Unhealthy, %'],
  ['disconnected_percent', 'Disconnected, %'],
  ['min_agents', 'Minimum agents'],
]

export const GateFields = ({ draft: { gates, requiresData, onGate }, errors, onChange }: FieldsProps) => (
  <Section title="Gates">
    <div className={classes.stack}>
      <div className={classes.fields}>
        {FIELDS.map(([key, label]) => (
          <TextInput
            key={key}
            size="xs"
            inputMode="numeric"
            label={label}
            value={gates[key]}
            error={errors[`/gates/${key}`]}
            onChange={(event) => onChange({ gates: { ...gates, [key]: event.currentTarget.value } })}
          />
        ))}
      </div>
      <p className="quiet">
        A limit is this share of the agents covered so far, but by default at least three agents. In a stage with fewer
        than the minimum of agents, one failure is enough.
      </p>
      <Checkbox
        label="Require evidence that data arrives"
        description="Without flow or with too little traffic, a stage waits for an operator."
        checked={requiresData}
        onChange={(event) => onChange({ requiresData: event.currentTarget.checked })}
      />
      <Radio.Group
        label="If a limit is reached"
        value={onGate}
        onChange={(next) => onChange({ onGate: next as typeof onGate })}
      >
        <div className={classes.choices}>
          <Radio value="rollback" label="Roll back and block the revision" />
          <Radio value="pause" label="Pause" />
        </div>
      </Radio.Group>
    </div>
  </Section>
)
