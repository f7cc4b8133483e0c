import { Checkbox, SegmentedControl } from '@mantine/core'
import { useMutation } from '@tanstack/react-query'
import { useState } from 'react'
import { putEnrollmentRule } from '~/api/access'
import type { Recipe } from '~/api/onboarding'
import type { components } from '~/api/schema'
import { RoleButton } from '~/session/RoleButton'
import { CodeBlock } from '~/ui/Copy'
import { Failure } from '~/ui/Failure'
import { ForgetField } from './ForgetField'
import classes from './AddAgents.module.css'

const ROLES: { value: Recipe['role']; label: string }[] = [
  { value: 'node', label: 'On each node' },
  { value: 'gateway', label: 'Gateway' },
]

/** Chooses one of the recipes for Kubernetes. */
export function RecipeFields({ value, onChange }: { value: Recipe; onChange: (recipe: Recipe) => void }) {
  return (
    <div className={classes.recipe}>
      <SegmentedControl
        aria-label="Recipe"
        value={value.role}
        onChange={(role) => onChange({ ...value, role: role as Recipe['role'] })}
        data={ROLES}
      />
      <Checkbox
        label="Values for Helm"
        checked={value.helm_values}
        onChange={(event) => onChange({ ...value, helm_values: event.currentTarget.checked })}
      />
    </div>
  )
}

/** The first step of a recipe, which lets its pods enroll. */
export function RuleStep({ rule }: { rule: components['schemas']['OnboardingRule'] }) {
  const [seconds, setSeconds] = useState(rule.body.forget_after_seconds ?? undefined)
  const command = rule.command.replace(/ --forget-after=\S+|$/, seconds ? ` --forget-after=${seconds}s` : '')
  const create = useMutation({
    mutationFn: () => putEnrollmentRule(rule.name, { ...rule.body, forget_after_seconds: seconds }),
  })
  return (
    <section>
      <h2>1. Enrollment rule</h2>
      {create.isSuccess ? (
        <p>The rule {rule.name} admits these pods.</p>
      ) : (
        <>
          <ForgetField seconds={seconds} onChange={setSeconds} />
          <RoleButton needs="admin" variant="filled" loading={create.isPending} onClick={() => create.mutate()}>
            Create enrollment rule
          </RoleButton>
          <p className="quiet">An administrator can also run this command:</p>
          <CodeBlock text={command} what="command" />
        </>
      )}
      {create.error && <Failure title="No rule was created" error={create.error} />}
    </section>
  )
}
