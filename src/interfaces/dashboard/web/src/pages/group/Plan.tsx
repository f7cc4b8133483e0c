import { useDisclosure } from '@mantine/hooks'
import { useQuery } from '@tanstack/react-query'
import { rolloutQuery } from '~/api/rollouts'
import type { Group, StagedPlan } from '~/api/types'
import { PRESETS, stagedPlan } from '~/domain/group'
import { DEFAULT_GATES, stageName, stageRules, windowText } from '~/domain/rollout'
import { StageSize } from '~/plan/StageSize'
import { Section } from '~/ui/Section'
import cards from '~/ui/Stages.module.css'
import { EditLink } from './EditLink'
import { PlanDialog } from './PlanDialog'
import classes from './GroupPage.module.css'

function rulesText({ gates, on_gate, window }: Omit<StagedPlan, 'stages'>) {
  const { failed_percent, unhealthy_percent, disconnected_percent } = { ...DEFAULT_GATES, ...gates }
  const limits = `${failed_percent} % fail, ${unhealthy_percent} % turn unhealthy, or ${disconnected_percent} % disconnect`
  const hours = window ? ` Its change window is ${windowText(window)}.` : ''
  const data = gates?.require_data ? ' A stage waits for evidence that data arrives.' : ''
  return `A rollout ${on_gate === 'pause' ? 'pauses' : 'is rolled back'} if ${limits}.${data}${hours}`
}

/** The plan that every change of the group follows. */
export function Plan({ group }: { group: Group }) {
  const [isEditing, { open, close }] = useDisclosure(false)
  const { plan, rollout } = group
  const stages = useQuery({ ...rolloutQuery(rollout ?? ''), enabled: Boolean(rollout) }).data?.stages ?? []
  const staged = stagedPlan(plan)
  const hasOwnPlan = stages.length > 0 && stages.map(stageRules).join() !== staged?.stages.map(stageRules).join()
  return (
    <Section title="Rollout plan" aside={<EditLink what="rollout plan" onClick={open} />}>
      <div className={classes.plan}>
        <ol className={cards.stages} aria-label="Stages">
          {typeof plan === 'object' ? (
            plan.stages.map((stage, index) => (
              <li key={index}>
                <header>
                  <h3 className="clip">{stageName(stage, index)}</h3>
                  <StageSize group={group} stages={plan.stages} index={index} />
                </header>
                <p className="quiet">{stageRules(stage)}</p>
              </li>
            ))
          ) : (
            <li>
              <h3>{PRESETS[plan]?.label ?? plan}</h3>
              <p className="quiet">{PRESETS[plan]?.description}</p>
            </li>
          )}
        </ol>
        {staged && <p className={classes.remark}>{rulesText(staged)}</p>}
        {hasOwnPlan && <p className={classes.remark}>The open rollout follows a plan of its own instead.</p>}
      </div>
      {isEditing && <PlanDialog group={group} onClose={close} />}
    </Section>
  )
}
