/** The dry run of a change that is being edited, and the request that makes it. */
import { useDebouncedValue } from '@mantine/hooks'
import { useQuery } from '@tanstack/react-query'
import { dryRunQuery, type Change, type ChangeOptions } from '~/api/changes'
import { ApiError } from '~/api/client'
import type { Effect } from '~/api/types'
import { useSend } from './use-send'

const DRY_RUN_AFTER_MS = 250

/** The node refuses the request if it affects more agents than the dry run has announced. */
export function useChange<T extends { effect?: Effect }>(
  change: Change<T> | undefined,
  options: ChangeOptions,
  onMade: (answer: T | undefined) => Promise<void>,
) {
  const request = JSON.stringify([change?.key, options])
  const [settled] = useDebouncedValue(request, DRY_RUN_AFTER_MS)
  const dryRun = useQuery({ ...dryRunQuery(change, options), enabled: Boolean(change) && settled === request })
  const problem = dryRun.error instanceof ApiError ? dryRun.error : undefined
  const preview = (change && !problem && dryRun.data) || undefined
  const effect = preview?.effect
  const sending = useSend(effect, onMade, (error) => {
    if (error instanceof ApiError && error.code === 'too_many_affected') void dryRun.refetch()
  })
  const max_affected = effect && effect.changed + effect.unmanaged
  return {
    /** The answer to the dry run. While `isChecking` holds, it may belong to an earlier request. */
    preview,
    isChecking: Boolean(change) && (dryRun.isPending || dryRun.isPlaceholderData || dryRun.isFetching),
    problem,
    checkAgain: () => void dryRun.refetch(),
    sending,
    send: () => change && sending.mutation.mutate({ change, options: { ...options, max_affected } }),
  }
}
