import { ActionIcon, NativeSelect, TextInput } from '@mantine/core'
import { IconPlus, IconTrash } from '@tabler/icons-react'
import { Link } from '@tanstack/react-router'
import type { ReactNode } from 'react'
import type { RolloutPreview } from '~/api/types'
import { agents, count } from '~/domain/format'
import { Section } from '~/ui/Section'
import { Table } from '~/ui/Table'
import { newStage, STAGES_MAX, type FieldsProps, type StageDraft } from './draft'
import classes from './Plan.module.css'

interface Props extends FieldsProps {
  preview?: RolloutPreview
  /** Shows the size of a stage if there is no preview. */
  sizeOf?: (index: number) => ReactNode
}

const PROMOTION = [
  { value: 'auto', label: 'Continue' },
  { value: 'manual', label: 'Wait for an operator' },
]

/** The stages of a plan, each with the agents that it would add. */
export const StageFields = (props: Props) => (
  <Section
    title="Stages"
    aside={`Up to ${STAGES_MAX}. A percentage includes the earlier stages, and the last one is 100 %.`}
  >
    <Table
      columns={['Name', 'Percentage or selector', 'Soak time', 'Then', 'Agents it would add now']}
      hasActions
      className={classes.stages}
    >
      {props.draft.stages.map((_, index) => (
        <StageRow key={index} index={index} {...props} />
      ))}
    </Table>
  </Section>
)

function StageRow({ draft: { stages }, errors, preview, sizeOf, onChange, index }: Props & { index: number }) {
  const stage = stages[index]!
  const title = `stage ${index + 1}`
  const isLast = index === stages.length - 1
  const added = preview?.stages[index]
  const change = (part: Partial<StageDraft>) => onChange({ stages: stages.with(index, { ...stage, ...part }) })
  const errorAt = (field: string) => errors[`/stages/${index}/${field}`]
  return (
    <tr>
      <td>
        <TextInput
          size="xs"
          aria-label={`Name of ${title}`}
          placeholder={`Stage ${index + 1}`}
          value={stage.name}
          error={errorAt('name')}
          onChange={(event) => change({ name: event.currentTarget.value })}
        />
      </td>
      <td>
        <TextInput
          size="xs"
          aria-label={`Percentage or selector of ${title}`}
          placeholder="5 % or canary=yes"
          readOnly={isLast}
          value={stage.covers}
          error={errorAt('percent') ?? errorAt('selector')}
          onChange={(event) => change({ covers: event.currentTarget.value })}
        />
      </td>
      <td>
        <TextInput
          size="xs"
          aria-label={`Soak time of ${title}`}
          placeholder="None"
          value={stage.soak}
          error={errorAt('soak_seconds')}
          onChange={(event) => change({ soak: event.currentTarget.value })}
        />
      </td>
      <td>
        <NativeSelect
          size="xs"
          aria-label={`After ${title}`}
          data={PROMOTION}
          value={stage.isManual ? 'manual' : 'auto'}
          onChange={(event) => change({ isManual: event.currentTarget.value === 'manual' })}
        />
      </td>
      <td>
        <div className={classes.preview}>{added ? <AddedAgents stage={added} /> : (sizeOf?.(index) ?? '–')}</div>
      </td>
      <td>
        {stages.length < STAGES_MAX && (
          <ActionIcon
            aria-label={`Add a stage before ${title}`}
            title="Add a stage before this one"
            onClick={() => onChange({ stages: stages.toSpliced(index, 0, newStage('')) })}
          >
            <IconPlus size={16} />
          </ActionIcon>
        )}
        {!isLast && (
          <ActionIcon
            aria-label={`Remove ${title}`}
            title="Remove this stage"
            onClick={() => onChange({ stages: stages.toSpliced(index, 1) })}
          >
            <IconTrash size={15} />
          </ActionIcon>
        )}
      </td>
    </tr>
  )
}

function AddedAgents({ stage }: { stage: RolloutPreview['stages'][number] }) {
  const { examples, disconnected } = stage
  const more = stage.agents + disconnected - examples.length
  if (!examples.length) return <span className="quiet">No agent</span>
  return (
    <details>
      <summary className="clip">
        {agents(stage.agents)}
        {disconnected > 0 && ` and ${count(disconnected)} disconnected`}{' '}
        <span className="quiet">{examples.map(({ name }) => name).join(', ')}</span>
      </summary>
      <ul>
        {examples.map(({ uid, name }) => (
          <li key={uid} className="clip">
            <Link className="link" to="/agents/$uid" params={{ uid }} target="_blank">
              {name || uid}
            </Link>
          </li>
        ))}
        {more > 0 && <li className="quiet">and {count(more)} more</li>}
      </ul>
    </details>
  )
}
