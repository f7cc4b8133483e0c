import { expect, it } from 'vitest'
import { toCsv } from './csv'

it('quotes separators, and keeps numbers and gaps', () => {
  expect(toCsv([{ name: 'a,"b"\nc', priority: -1, group: null }])).toBe('name,priority,group\r\n"a,""b""\nc",-1,\r\n')
})

it('writes a formula as text, also in a heading', () => {
  expect(toCsv([{ '+key': '=1+1' }])).toBe("'+key\r\n'=1+1\r\n")
})
