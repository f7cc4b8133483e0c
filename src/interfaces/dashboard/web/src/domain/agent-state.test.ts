import { describe, expect, it } from 'vitest'
import { configStatus, errorSummary } from './agent-state'

const edge = (version: number) => ({ name: 'edge', version })

it('names the version that an agent does not get, instead of blaming the one that it runs', () => {
  const desired = edge(3)
  expect(configStatus({ why: 'quarantined', desired, withheld: edge(4) }).label).toBe('Update to 4 blocked')
  expect(configStatus({ why: 'waiting', desired: null, withheld: edge(4) }).label).toBe('Update to edge@4 waiting')
  expect(configStatus({ why: 'failed', desired, withheld: edge(3) }).label).toBe('Update failed')
  expect(configStatus({ why: 'failed', desired, withheld: null }).label).toBe('Failed')
  expect(configStatus({ why: 'quarantined', desired: null, withheld: null }).label).toBe('Stranded')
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
