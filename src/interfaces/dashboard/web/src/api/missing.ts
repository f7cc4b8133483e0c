import type { UseQueryResult } from '@tanstack/react-query'
import { useState } from 'react'
import { isMissing } from './client'

/** Whether the last answer was that the object does not exist. A query without data drops its error while it asks again. */
export function useIsMissing({ data, error, errorUpdateCount }: UseQueryResult) {
  const [was, setWas] = useState(false)
  const is = error ? isMissing(error) : was && data === undefined && errorUpdateCount > 0
  if (is !== was) setWas(is)
  return is
}
