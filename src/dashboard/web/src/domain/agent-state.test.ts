import { expect, it } from 'vitest'
import { configStatus } from './agent-state'

const edge = (version: number) => ({ name: 'edge', version })

it('names the version that an agent does not get, instead of blaming the one that it runs', () => {
  const desired = edge(3)
  expect(configStatus({ why: 'quarantined', desired, withheld: edge(4) }).label).toBe('Update to 4 blocked')
  expect(configStatus({ why: 'waiting', desired: null, withheld: edge(4) }).label).toBe('Update to edge@4 waiting')
  expect(configStatus({ why: 'failed', desired, withheld: edge(3) }).label).toBe('Update failed')
  expect(configStatus({ why: 'failed', desired, withheld: null }).label).toBe('Failed')
})
