import { Checkbox, TextInput } from '@mantine/core'
import { capitalize, LOCAL_ZONE } from '~/domain/format'
import { Section } from '~/ui/Section'
import { DAYS, type FieldsProps } from './draft'
import classes from './Plan.module.css'

const ZONES = (
  <datalist id="time-zones">
    {Intl.supportedValuesOf('timeZone').map((zone) => (
      <option key={zone} value={zone} />
    ))}
  </datalist>
)

export function ScheduleFields(props: FieldsProps) {
  const { draft, errors, isOfGroup, onChange } = props
  return (
    <Section title="Schedule">
      <div className={classes.stack}>
        {!isOfGroup && (
          <Checkbox
            label="Start later"
            checked={draft.startAt !== null}
            onChange={(event) => onChange({ startAt: event.currentTarget.checked ? '' : null })}
          />
        )}
        {draft.startAt !== null && (
          <TextInput
            size="xs"
            maw={280}
            type="datetime-local"
            label={`Start time (${LOCAL_ZONE})`}
            value={draft.startAt}
            error={errors['/start_at']}
            onChange={(event) => onChange({ startAt: event.currentTarget.value })}
          />
        )}
        <Checkbox
          label="Only during a change window"
          checked={draft.hasWindow}
          onChange={(event) => onChange({ hasWindow: event.currentTarget.checked })}
        />
        {draft.hasWindow && <WindowFields {...props} />}
      </div>
    </Section>
  )
}

function WindowFields({ draft: { window }, errors, onChange }: FieldsProps) {
  const field = (key: 'from' | 'to' | 'time_zone') => ({
    size: 'xs',
    value: window[key],
    error: errors[`/window/${key}`],
    onChange: (event: { currentTarget: HTMLInputElement }) =>
      onChange({ window: { ...window, [key]: event.currentTarget.value } }),
  })
  return (
    <>
      <Checkbox.Group
        label="Opens on"
        value={window.days}
        error={errors['/window/days']}
        onChange={(days) => onChange({ window: { ...window, days: DAYS.filter((day) => days.includes(day)) } })}
      >
        <div className={classes.choices}>
          {DAYS.map((day) => (
            <Checkbox key={day} value={day} label={capitalize(day)} />
          ))}
        </div>
      </Checkbox.Group>
      <div className={classes.fields}>
        <TextInput type="time" label="Opens at" {...field('from')} />
        <TextInput type="time" label="Closes at" {...field('to')} />
        <TextInput label="Time zone" list="time-zones" {...field('time_zone')} />
      </div>
      {ZONES}
    </>
  )
}
