import { keepPreviousData, queryOptions } from '@tanstack/react-query'
import { is, printFilter } from '~/filter/terms'
import { listRows } from './agents'
import { unwrap, api } from './client'
import { SCOPE } from './scope'
import type { components } from './schema'
import type { AgentRow } from './types'

export interface Findings {
  agents: AgentRow[]
  configurations: string[]
  groups: string[]
}

const SHOWN = 6

/** A shorter text would be found in nearly every file. */
const CONTENT_LETTERS_MIN = 3

/** The node reads a few megabytes for each page. */
const CONTENT_PAGES_MAX = 8

export type FoundLine = components['schemas']['MatchingLine'] & { name: string; groups: string[] }

/** Finds lines in the redacted files of configurations. It is a query of its own, because it takes longer. */
export const contentSearchQuery = (contains: string) =>
  queryOptions({
    queryKey: ['search', 'content', contains],
    queryFn: async ({ signal }) => {
      const lines: FoundLine[] = []
      let after: string | undefined
      for (let pages = 0; pages < CONTENT_PAGES_MAX && lines.length < SHOWN; pages++) {
        const query = { contains, limit: SHOWN, continue: after }
        const page = await unwrap(api.GET('/api/v1/configurations', { params: { query }, signal }))
        for (const { name, matches = [], used_by } of page.items)
          for (const line of matches) {
            const groups = used_by.filter(({ version }) => version === line.version).map(({ group }) => group)
            lines.push({ ...line, name, groups })
          }
        after = page.continue ?? undefined
        if (!after) break
      }
      return { lines, isComplete: !after }
    },
    enabled: !SCOPE && contains.length >= CONTENT_LETTERS_MIN,
  })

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
