import { expect, it } from 'vitest'
import { bytes, rate, share } from './figures'

const plain = (texts: string[]) => texts.map((text) => text.replaceAll('\u00a0', ' '))

it('gives a rate three digits, and chooses the unit after rounding', () => {
  const rates = [null, 0, 0.001, 0.256, 900, 999.7, 9_712, 1_084_000].map((value) => rate(value))
  expect(plain(rates)).toEqual(['unknown', '0', '< 0.01/s', '0.26/s', '900/s', '1 k/s', '9.71 k/s', '1.08 M/s'])
})

it('gives the terms of a sum one unit', () => {
  expect(plain([68_000, 900, 2].map((value) => rate(value, 908_000)))).toEqual(['68 k/s', '0.9 k/s', '< 0.01 k/s'])
})

it('rounds a share neither to nothing nor to the whole', () => {
  const shares = [undefined, 0, 0.0001, 0.0749, 0.25, 0.999, 1, 1.04].map(share)
  expect(plain(shares)).toEqual(['unknown', '0 %', '< 0.1 %', '7.5 %', '25 %', '99 %', '100 %', '104 %'])
})

it('formats sizes in binary units', () => {
  expect(plain([300 * 2 ** 20, 1.14 * 2 ** 30].map(bytes))).toEqual(['300 MiB', '1.1 GiB'])
})
