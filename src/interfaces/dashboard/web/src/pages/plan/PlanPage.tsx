import { Button } from '@mantine/core'
import { useDebouncedValue } from '@mantine/hooks'
import { useQuery } from '@tanstack/react-query'
import { getRouteApi, Link } from '@tanstack/react-router'
import { useState } from 'react'
import { ApiError } from '~/api/client'
import { groupsQuery } from '~/api/groups'
import { openRolloutQuery, rolloutPreviewQuery } from '~/api/rollouts'
import type { ExpectedDrop, NewRollout } from '~/api/types'
import { EffectView } from '~/changes/EffectView'
import { ExpectedDropFields } from '~/changes/ExpectedDropFields'
import { RefusalReason } from '~/changes/Violations'
import { LOCAL_ZONE } from '~/domain/format'
import { stagedPlan } from '~/domain/group'
import { FailureNote } from '~/parts/Failures'
import { draftOf, parseDraft, rejectedFields, type FieldsProps, type PlanDraft } from '~/plan/draft'
import { GateFields } from '~/plan/GateFields'
import classes from '~/plan/Plan.module.css'
import { ScheduleFields } from '~/plan/ScheduleFields'
import { StageFields } from '~/plan/StageFields'
import { useDisabledReason } from '~/session/permission'
import { Note } from '~/ui/Note'
import { Page } from '~/ui/Page'
import { Section } from '~/ui/Section'
import { StartForm } from './StartForm'
import { TargetFields } from './TargetFields'

const route = getRouteApi('/rollouts/new')

const PREVIEW_AFTER_MS = 300

/** Previews a request when the user stops typing. The result never belongs to an earlier request. */
function usePreview(request: NewRollout, isComplete: boolean) {
  const text = JSON.stringify(request)
  const [settled] = useDebouncedValue(text, PREVIEW_AFTER_MS)
  const { data, error, refetch } = useQuery({
    ...rolloutPreviewQuery(request),
    enabled: isComplete && settled === text,
  })
  return {
    preview: isComplete && !error ? data : undefined,
    problem: error instanceof ApiError ? error : undefined,
    refetch,
  }
}

export function PlanPage() {
  const { group = '', configuration = '', version } = route.useSearch()
  const target = `${group} ${configuration} ${version}`
  const { plan: usual, flow } = useQuery(groupsQuery()).data?.find(({ name }) => name === group) ?? {}
  const [drop, setDrop] = useState<ExpectedDrop>()
  const declaration = flow === 'on' ? { value: drop, onChange: setDrop } : undefined
  const [edited, setDraft] = useState<PlanDraft>()
  const draft = edited ?? draftOf(stagedPlan(usual), LOCAL_ZONE)
  const [allowsMissingFor, allowMissingFor] = useState<string>()
  const { data: open, isPending } = useQuery(openRolloutQuery(group))
  const { plan, startAt, errors } = parseDraft(draft)
  const request: NewRollout = {
    ...plan,
    start_at: startAt,
    group,
    configuration: { name: configuration, version: version ? Number(version) : undefined },
    expected_drop: declaration?.value,
    replaces: open?.id,
    allow_missing: allowsMissingFor === target,
  }
  const incomplete =
    !group || !configuration
      ? 'Choose a group and a configuration.'
      : Object.keys(errors).length
        ? 'Correct the marked fields.'
        : undefined
  const disabledReason = useDisabledReason('operator') ?? incomplete
  const { preview, problem, refetch } = usePreview(request, !disabledReason && !isPending)
  const fields: FieldsProps = {
    draft,
    errors: { ...rejectedFields(problem?.details), ...errors },
    onChange: (change) => setDraft({ ...draft, ...change }),
  }
  const remedy =
    problem?.code === 'components_missing' ? (
      <Button onClick={() => allowMissingFor(target)}>Plan anyway</Button>
    ) : (
      problem?.status !== 422 && <Button onClick={() => void refetch()}>Check again</Button>
    )
  return (
    <Page title="Plan a rollout" above={<Link to="/rollouts">Rollouts</Link>}>
      <div className={classes.form}>
        <TargetFields />
        <FailureNote failures={preview?.effect.failures} />
        <StageFields {...fields} preview={preview} />
        <div className={classes.columns}>
          <GateFields {...fields} />
          <ScheduleFields {...fields} />
        </div>
        {declaration && <ExpectedDropFields {...declaration} />}
        {preview && (
          <Section title="Effect">
            <div className={classes.stack}>
              <EffectView effect={preview.effect} declaration={declaration} />
            </div>
          </Section>
        )}
        <div className={classes.footer}>
          {problem && (
            <Note tone="bad" title="This rollout cannot start" actions={remedy}>
              <RefusalReason problem={problem} />
            </Note>
          )}
          <StartForm
            key={target}
            request={request}
            preview={preview}
            open={open}
            status={disabledReason ?? (problem ? 'The plan was not accepted.' : 'Checking the plan…')}
          />
        </div>
      </div>
    </Page>
  )
}
