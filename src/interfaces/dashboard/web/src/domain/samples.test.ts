import { expect, it } from 'vitest'
import type { RecordChange, ReplayFinding } from '~/api/types'
import { dataSize } from './figures'
import { deedsText, filterOf, findingTone, offeredFilters, orderFields, otherVersions, splitMasks } from './samples'

const NONE = { kept: 0, changed: 0, dropped: 0, added: 0, bytes_before: 1_000, bytes_after: 1_000, sensitive: 0 }

it('only the masks that the node writes become chips', () => {
  expect(splitMasks('to [masked e-mail address], [masked ball] [masked secret]')).toEqual([
    'to ',
    'e-mail address',
    ', [masked ball] ',
    'secret',
    '',
  ])
})

it.each([
  [{ kept: 5 }, 'changes none of 5 records'],
  [{ changed: 5, bytes_after: 1_004 }, 'changes all 5 records'],
  [
    { kept: 1, dropped: 3, changed: 2, bytes_after: 700 },
    'drops 3 and changes 2 of 6 records, which leaves 30\u00a0% fewer bytes',
  ],
  [{ kept: 1, added: 1, bytes_after: 2_000 }, 'adds 1 record, which leaves 100\u00a0% more bytes'],
  [{ added: 2, bytes_before: 0 }, 'adds 2 records'],
])('a step with %o %s', (counts, text) => expect(deedsText({ ...NONE, ...counts })).toBe(text))

it('a filter is offered if it selects records or is chosen, and a single kind of difference stands for all', () => {
  const offer = (counts: object, chosen?: string) => {
    const { value, offered } = offeredFilters({ ...NONE, ...counts }, filterOf(chosen))
    return offered.map(({ filter, size }) => `${filter === value ? '*' : ''}${filter} ${size}`).join(', ')
  }
  expect(offer({ dropped: 2, changed: 1, sensitive: 1 })).toBe('*different 3, dropped 2, changed 1, sensitive 1')
  expect(offer({ dropped: 2, kept: 1 })).toBe('*dropped 2, kept 1')
  expect(offer({ dropped: 2 }, 'added')).toBe('dropped 2, *added 0')
  expect(offer({ kept: 4 }, 'constructor')).toBe('*different 0, kept 4')
})

it('changed and masked fields come first, and are never folded', () => {
  const side = (fields: Record<string, string>) => ({ fields }) as RecordChange['before']
  const added = Object.fromEntries([...'abcde'].map((name) => [`attributes.${name}`, '1']))
  const equal = { flags: '1', 'resource.key': '[masked secret]', 'attributes.z': '1', body: 'x' }
  const changed_fields = [...Object.keys(added), 'gone']
  const change = { before: side({ ...equal, gone: '1' }), after: side({ ...equal, ...added }), changed_fields }
  expect(orderFields(change)).toEqual({
    names: [...changed_fields, 'resource.key', 'body', 'attributes.z', 'flags'],
    shown: 7,
  })
})

it('a loss is red only if the tried files bring it', () => {
  const tone = (kind: string, known: boolean, against: string | null) =>
    findingTone({ kind, known } as ReplayFinding, { against })
  expect(tone('drops_errors', false, 'revision 1')).toBe('bad')
  expect(tone('drops_errors', true, 'revision 1')).toBe('off')
  expect(tone('drops_errors', false, null)).toBe('warn')
  expect(tone('no_match', false, 'revision 1')).toBe('warn')
})

it('a newer version of a part is offered before an older one of the configuration', () => {
  const sources = [
    { name: 'edge', version: 9, stored: [7, 8, 9] },
    { name: 'cut', version: 1, stored: [1, 2] },
  ]
  expect(otherVersions(sources)).toEqual(['cut@2', 'edge@8', 'edge@7'])
})

it('an amount of data has three digits', () => {
  expect([0, 341, 999.6, 75_140, 2.5e9].map(dataSize).join().replaceAll('\u00a0', ' ')).toBe(
    '0 B,341 B,1 kB,75.1 kB,2.5 GB',
  )
})
