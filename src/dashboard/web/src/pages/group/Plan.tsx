import { useDisclosure } from '@mantine/hooks'
import type { Group, GroupPlan } from '~/api/types'
import { agents, count } from '~/domain/format'
import { PACES } from '~/domain/group'
import { DEFAULT_GATES, stageName, stageRules, stageSizes, windowText } from '~/domain/rollout'
import { Section } from '~/ui/Section'
import cards from '~/ui/Stages.module.css'
import { EditLink } from './EditLink'
import { PlanDialog } from './PlanDialog'
import classes from './GroupPage.module.css'

function rulesText({ gates, on_gate, window }: Omit<GroupPlan, 'stages'>) {
  const { failed_percent, unhealthy_percent, disconnected_percent } = { ...DEFAULT_GATES, ...gates }
  const limits = `${failed_percent} % fail, ${unhealthy_percent} % turn unhealthy, or ${disconnected_percent} % disconnect`
  const hours = window ? ` Its change window is ${windowText(window)}.` : ''
  const data = gates?.require_data ? ' A stage waits for evidence that data arrives.' : ''
  return `A rollout ${on_gate === 'pause' ? 'pauses' : 'is rolled back'} if ${limits}.${data}${hours}`
}

/** The plan that every change of the group follows. */
export function Plan({ group }: { group: Group }) {
  const [isEditing, { open, close }] = useDisclosure(false)
  const { plan, pace, matched } = group
  const sizes = stageSizes(plan?.stages ?? [], matched)
  return (
    <Section
      title="Rollout plan"
      aside={
        <span className={classes.aside}>
          For every change, also from Git <EditLink what="rollout plan" onClick={open} />
        </span>
      }
    >
      <div className={classes.plan}>
        <ol className={cards.stages} aria-label="Stages">
          {plan ? (
            plan.stages.map((stage, index) => (
              <li key={index}>
                <header>
                  <h3 className="clip">{stageName(stage, index)}</h3>
                  {sizes && (
                    <span className="quiet">
                      about {index ? `${count(sizes[index]!)} more` : agents(sizes[index]!)}
                    </span>
                  )}
                </header>
                <p className="quiet">{stageRules(stage)}</p>
              </li>
            ))
          ) : (
            <li>
              <h3>{PACES[pace]?.label ?? pace}</h3>
              <p className="quiet">{PACES[pace]?.description}</p>
            </li>
          )}
        </ol>
        {plan && <p className={classes.remark}>{rulesText(plan)}</p>}
      </div>
      {isEditing && <PlanDialog group={group} onClose={close} />}
    </Section>
  )
}
