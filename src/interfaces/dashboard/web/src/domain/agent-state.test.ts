import { describe, expect, it } from 'vitest'
import { configStatus, errorSummary } from './agent-state'

const edge = (version: number) => ({ name: 'edge', version })

it('shows the state of a configuration, and then its reason', () => {
  expect(configStatus({ state: 'up_to_date', reason: 'current', withheld: null }).label).toBe('Up to date')
  expect(configStatus({ state: 'up_to_date', reason: 'unknown', withheld: null }).label).toBe(
    'Up to date: cannot confirm',
  )
  expect(configStatus({ state: 'failed', reason: 'waiting', withheld: edge(4) }).label).toBe(
    'Failed: keeps withdrawn files',
  )
})

it('tells a withheld revision from one that the agent cannot leave', () => {
  expect(configStatus({ state: 'blocked', reason: 'revision_blocked', withheld: edge(4) }).label).toBe(
    'Blocked: by a gate',
  )
  expect(configStatus({ state: 'failed', reason: 'revision_blocked', withheld: null }).label).toBe('Failed: stranded')
})

describe('the summary of an error', () => {
  const exit = 'Agent exited unexpectedly with exit code 1 while applying configuration'

  it('begins with the cause of a crash', () => {
    const cause = `'exporters' unknown type: "otlpp"`
    for (const middle of ['Collector log tail:\nError: failed to get config:\n', '[... cut ...]']) {
      expect(errorSummary(`${exit}\n${middle}\n${cause}\n`)).toBe(`${cause} (${exit})`)
    }
  })

  it('omits a log that names no cause', () => {
    expect(errorSummary(`${exit}\n[... cut ...]\n{"msg":"Everything is ready"}`)).toBe(exit)
  })

  it('leaves other errors as they are', () => {
    for (const error of ['', exit, 'yaml: unmarshal errors:\n  line 3: no such field']) {
      expect(errorSummary(error)).toBe(error)
    }
  })
})
