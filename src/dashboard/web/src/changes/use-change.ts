/** The dry run of a change that is being edited, and the request that makes it. */
import { useDebouncedValue } from '@mantine/hooks'
import { useMutation, useQuery } from '@tanstack/react-query'
import { dryRunQuery, type Change, type ChangeOptions } from '~/api/changes'
import { ApiError } from '~/api/client'
import type { Effect } from '~/api/types'

const DRY_RUN_AFTER_MS = 250

/** The node refuses the request if it affects more agents than the dry run has announced. */
export function useChange<T extends { effect?: Effect }>(
  change: Change<T> | undefined,
  options: ChangeOptions,
  onSuccess: (answer: T | undefined) => Promise<void>,
) {
  const request = JSON.stringify([change?.key, options])
  const [settled] = useDebouncedValue(request, DRY_RUN_AFTER_MS)
  const dryRun = useQuery({ ...dryRunQuery(change, options), enabled: Boolean(change) && settled === request })
  const mutation = useMutation({
    mutationFn: async (effect: Effect | undefined) =>
      change?.send({ ...options, max_affected: effect && effect.changed + effect.unmanaged }),
    onSuccess,
    onError: (error) => {
      if (error instanceof ApiError && error.code === 'too_many_affected') void dryRun.refetch()
    },
  })
  const problem = dryRun.error instanceof ApiError ? dryRun.error : undefined
  return {
    /** The answer to the dry run. While `isChecking` holds, it may belong to an earlier request. */
    preview: (change && !problem && dryRun.data) || undefined,
    isChecking: Boolean(change) && (dryRun.isPending || dryRun.isPlaceholderData || dryRun.isFetching),
    problem,
    checkAgain: () => void dryRun.refetch(),
    mutation,
  }
}
