/** Formats rates, shares and sizes. A figure above zero is never rounded to zero, and a missing one is "unknown". */
import { count } from './format'

type Figure = number | null | undefined

const UNKNOWN = 'unknown'
const RATE_UNITS: [number, string][] = [
  [1e9, '\u00a0G/s'],
  [1e6, '\u00a0M/s'],
  [1e3, '\u00a0k/s'],
]
const BYTE_UNITS: [number, string][] = [
  [2 ** 30, 'GiB'],
  [2 ** 20, 'MiB'],
]

const rounded = (value: number, digits: number) => Number(value.toPrecision(digits))
const unitOf = (value: number) => RATE_UNITS.find(([size]) => rounded(value, 3) >= size) ?? ([1, '/s'] as const)

/** Formats items per second with three digits. The terms of a sum pass the largest of them as `beside`. */
export function rate(value: Figure, beside?: number): string {
  if (value == null) return UNKNOWN
  if (value === 0) return '0'
  const [size, unit] = unitOf(beside ?? value)
  return value / size < 0.01 ? `<\u00a00.01${unit}` : `${Number(rounded(value / size, 3).toFixed(2))}${unit}`
}

/** Formats items per second without a prefix, as in 9 712/s. */
export const exactRate = (value: number) => (value < 100 ? rate(value) : `${count(Math.round(value))}/s`)

/** Formats a fraction as a percentage with two digits. Only the whole is 100 %. */
export function share(fraction: Figure): string {
  if (fraction == null) return UNKNOWN
  if (fraction > 0 && fraction < 0.001) return '<\u00a00.1\u00a0%'
  const percent = fraction * 100
  const shown = percent < 10 ? Number(percent.toFixed(1)) : Math.round(percent)
  return `${fraction < 1 ? Math.min(99, shown) : shown}\u00a0%`
}

export function bytes(value: Figure): string {
  if (value == null) return UNKNOWN
  const [size, unit] = BYTE_UNITS.find(([least]) => value >= (least / 1_024) * 1_000) ?? [2 ** 10, 'KiB']
  return `${value / size < 10 ? rounded(value / size, 2) : Math.round(value / size)}\u00a0${unit}`
}

/** Formats an amount of telemetry with three digits, in the decimal units of bills. */
export function dataSize(value: number): string {
  const power = [3, 2, 1].find((one) => rounded(value, 3) >= 1_000 ** one) ?? 0
  return `${rounded(value / 1_000 ** power, 3)}\u00a0${['B', 'kB', 'MB', 'GB'][power]}`
}

export const cores = (value: Figure) => (value == null ? UNKNOWN : String(rounded(value, 2)))

/** Formats a time of day as 14:32, or as 14:32:07. */
export const clock = (time: string | number, timeStyle: 'short' | 'medium' = 'short') =>
  new Date(time).toLocaleTimeString('en-GB', { timeStyle })

/** Returns null instead of a quotient that says nothing. */
export const ratio = (part: number, whole: Figure) => (whole ? part / whole : null)

export const sum = <T>(items: T[], value: (item: T) => number) => items.reduce((total, item) => total + value(item), 0)
