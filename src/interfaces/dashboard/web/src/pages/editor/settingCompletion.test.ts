import { CompletionContext } from '@codemirror/autocomplete'
import { EditorState } from '@codemirror/state'
import { expect, it } from 'vitest'
import type { SettingsTable } from '~/api/types'
import { settingCompletion } from './settingCompletion'

const TABLE: SettingsTable = {
  release: '0.1',
  components: { exporters: { otlp: 'exporter' } },
  types: {
    exporter: { kind: 'object', settings: { compression: 'method', routes: 'routes', tls: 'tls', zones: 'zones' } },
    method: { kind: 'string', values: ['gzip', 'zstd', ''] },
    routes: { kind: 'list', of: 'exporter' },
    zones: { kind: 'map', of: 'tls' },
    tls: { kind: 'object', settings: { insecure: 'boolean' } },
    boolean: { kind: 'boolean' },
  },
}
const NAMES = ['compression', 'routes', 'tls', 'zones']

it.each([
  ['exporters:\n  otlp/2:\n    t', NAMES],
  ['exporters:\n  otlp: # main\n    tls:\n      insecure: true\n\n  # old:\n    c', NAMES],
  ['exporters:\n  otlp:\n    tls:\n      i', ['insecure']],
  ['exporters:\n  otlp:\n    tls:\n      insecure: t', ['true', 'false']],
  ['exporters:\n  otlp:\n    compression: g', ['gzip', 'zstd']],
  ['exporters:\n  otlp:\n    routes:\n    - c', NAMES],
  ['exporters:\n  otlp:\n    routes:\n      - tls:\n          i', ['insecure']],
  ['exporters:\n  otlp:\n    routes:\n      - tls:\n        c', NAMES],
  ['exporters:\n  otlp:\n    zones:\n      eu:\n        i', ['insecure']],
  ['exporters:\n  otlp:\n    tls: i', []],
  ['exporters:\n  otlp:\n  kafka:\n    t', undefined],
  ['receivers:\n  otlp:\n    t', undefined],
  ['exporters:\n  o', undefined],
])('completes the settings of a known component, and their values: %j', (doc, expected) => {
  const context = new CompletionContext(EditorState.create({ doc }), doc.length, false)
  expect(settingCompletion(context, TABLE)?.options.map(({ label }) => label)).toEqual(expected)
})
