import { expect, it } from 'vitest'
import { configStatus } from './agent-state'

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
