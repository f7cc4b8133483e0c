import { Button } from '@mantine/core'
import { useDebouncedValue } from '@mantine/hooks'
import { useQuery } from '@tanstack/react-query'
import { getRouteApi, Link } from '@tanstack/react-router'
import { useState } from 'react'
import { ApiError } from '~/api/client'
import { openRolloutQuery, rolloutPreviewQuery } from '~/api/rollouts'
import type { NewRollout } from '~/api/types'
import { capitalize, LOCAL_ZONE } from '~/domain/format'
import { useDisabledReason } from '~/session/permission'
import { Note } from '~/ui/Note'
import { Page } from '~/ui/Page'
import { newDraft, parseDraft, type FieldsProps } from './draft'
import { GateFields } from './GateFields'
import { ScheduleFields } from './ScheduleFields'
import { StageFields } from './StageFields'
import { StartForm } from './StartForm'
import { TargetFields } from './TargetFields'
import classes from './Plan.module.css'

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
  const [draft, setDraft] = useState(() => newDraft(LOCAL_ZONE))
  const [allowsMissingFor, allowMissingFor] = useState<string>()
  const { data: open, isPending } = useQuery(openRolloutQuery(group))
  const { plan, errors } = parseDraft(draft)
  const request: NewRollout = {
    ...plan,
    group,
    configuration: { name: configuration, version: version ? Number(version) : undefined },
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
  const rejected = problem?.details.map(({ pointer, detail }) => [pointer, capitalize(detail)]) ?? []
  const fields: FieldsProps = {
    draft,
    errors: { ...Object.fromEntries(rejected), ...errors },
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
        <StageFields {...fields} preview={preview} />
        <div className={classes.columns}>
          <GateFields {...fields} />
          <ScheduleFields {...fields} />
        </div>
        <div className={classes.footer}>
          {problem && (
            <Note tone="bad" title="This rollout cannot start" actions={remedy}>
              <span role="alert">{problem.message}</span>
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
