import { keepPreviousData, queryOptions } from '@tanstack/react-query'
import { is, printFilter } from '~/filter/terms'
import { listRows } from './agents'
import { unwrap, api } from './client'
import { SCOPE } from './scope'
import type { AgentRow } from './types'

export interface Findings {
  agents: AgentRow[]
  configurations: string[]
  groups: string[]
}

const SHOWN = 6

export const searchQuery = (text: string) =>
  queryOptions({
    queryKey: ['search', text],
    queryFn: async ({ signal }): Promise<Findings> => {
      const named = { params: { query: { text, limit: SHOWN } }, signal }
      const filter = printFilter([is('text', text)])
      const [agents, configurations, groups] = await Promise.all([
        listRows({ filter, limit: SHOWN }, signal),
        SCOPE ? { items: [] } : unwrap(api.GET('/api/v1/configurations', named)),
        unwrap(api.GET('/api/v1/groups', named)),
      ])
      return {
        agents: agents.items,
        configurations: configurations.items.map(({ name }) => name),
        groups: [...new Set(groups.items.map(({ name }) => name))],
      }
    },
    enabled: text.length > 0,
    placeholderData: keepPreviousData,
  })
