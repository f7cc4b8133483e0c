import { expect, it } from 'vitest'
import { mistakeInAllowed, placeOf, withAllowed } from './policies'

it.each([
  [{ source: 'edge@3', file: 'logs.yaml', line: 7 }, 'line 7 of logs.yaml in edge@3'],
  [{ source: 'edge@3', file: '', line: 7 }, 'line 7 in edge@3'],
  [{ source: null, file: null, line: null }, undefined],
])('names the place of a violation: %j', (violation, place) => expect(placeOf(violation)).toBe(place))

it('quotes the allowed texts, so that none becomes a part of the expression', () => {
  expect(withAllowed('x in $ALLOWED\n', ['a"]', '$&'])).toBe('x in ["a\\"]","$&"]')
})

it('finds an allowed host that can match nothing', () => {
  const valid = ['a.example', '.example.com', '*.example.com', 'fd00::1']
  expect(mistakeInAllowed('allowed-destinations', valid)).toBeUndefined()
  for (const wrong of ['https://a.example', 'a.example:4317', 'A.example', 'otel-*.example']) {
    expect(mistakeInAllowed('allowed-destinations', [...valid, wrong])).toContain(wrong)
  }
  expect(mistakeInAllowed('allowed-components', ['exporter/otlp_http'])).toBeUndefined()
})
