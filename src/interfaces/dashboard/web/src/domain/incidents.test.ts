import { expect, it } from 'vitest'
import type { Warning } from '~/api/types'
import { isForAdmin } from './incidents'

it('shows neither requests nor the pauses of people on the page Admin', () => {
  const codes: Warning['code'][] = ['backup_overdue', 'change_request', 'rollout_paused', 'secrets_lost']
  expect(codes.filter((code) => isForAdmin({ code }))).toEqual(['backup_overdue', 'secrets_lost'])
})
