import { expect, it } from 'vitest'
import { versionName } from './format'
import { changedParts, hostSelector, usesOf, withTemporary, withVersion } from './parts'

const PERMANENT = { name: 'debug', version: 1, selector: 'a=b', override: true }
const TEMPORARY = { ...PERMANENT, until: '2027-01-11T10:30:00Z' }

it('quotes the name of a host as the command line does', () => {
  expect(hostSelector('web-1')).toBe('name="web-1"')
  expect(hostSelector('a"b\\')).toBe('name="a\\"b\\\\"')
})

it('extends a temporary part, and keeps the permanent one and those of other hosts', () => {
  const other = { ...TEMPORARY, selector: 'a=c' }
  const later = { ...TEMPORARY, until: '2027-01-11T11:00:00Z' }
  expect(withTemporary([PERMANENT, TEMPORARY, other], later)).toEqual([PERMANENT, other, later])
})

it('changes only the version of a permanent part, and adds a missing one', () => {
  expect(withVersion([PERMANENT, TEMPORARY], 'debug', 2)).toEqual([{ ...PERMANENT, version: 2 }, TEMPORARY])
  expect(withVersion([TEMPORARY], 'debug', 2)).toEqual([TEMPORARY, { name: 'debug', version: 2 }])
})

it('finds a configuration as the own one of a group and as a part', () => {
  const own = { configuration: { name: 'debug', version: 3, hash: '' }, parts: [] }
  const other = { configuration: { name: 'edge', version: 9, hash: '' }, parts: [PERMANENT] }
  expect(usesOf('debug', [own, other])).toEqual([
    { group: own, version: 3 },
    { group: other, version: 1, part: PERMANENT },
  ])
})

it('names a version with its parts, and counts a long list', () => {
  const named = (...parts: string[]) => versionName({ name: 'edge', version: 1, parts })
  expect(named('a@1', 'b@2')).toBe('edge@1+a@1+b@2')
  expect(named('a@1', 'b@1', 'c@1', 'd@1')).toBe('edge@1 with 4 parts')
})

it('pairs the versions of the parts that are updated, removed and added', () => {
  expect(changedParts(['a@1', 'b@1', 'c@1'], ['a@1', 'b@2', 'd@1'])).toEqual([
    ['b@1', 'b@2'],
    ['c@1', undefined],
    [undefined, 'd@1'],
  ])
})
