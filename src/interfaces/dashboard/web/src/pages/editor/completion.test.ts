import { CompletionContext } from '@codemirror/autocomplete'
import { EditorState } from '@codemirror/state'
import { expect, it } from 'vitest'
import { pipelineCompletion, typeCompletion } from './completion'

it.each([
  ['receivers:\n  o', ['otlp']],
  ['receivers:\nexporters:\n  otlp:\n    endpoint: a\n\n# more\n  d', ['debug']],
  ['processors:\n  b', ['batch']],
  ['receivers:\n  otlp:\n    p', undefined],
  ['service:\n  pipelines:\n    logs:\n      receivers:\n        o', undefined],
])('completes the types of the fleet, or else of the table, only directly below their section: %j', (doc, expected) => {
  const context = new CompletionContext(EditorState.create({ doc }), doc.length, false)
  const table = { release: '', components: { receivers: { kafka: '' }, processors: { batch: '' } }, types: {} }
  const result = typeCompletion(context, { receivers: ['otlp'], exporters: ['debug'] }, table)
  expect(result?.options.map(({ label }) => label)).toEqual(expected)
})

it.each([
  ['receivers: [otlp, ', ['otlp', 'otlp/2']],
  ['receivers:\n        - o', ['otlp', 'otlp/2']],
  ['receivers:\n      - otlp\n      processors: # in order\n      - batch\n      # then\n      - ', ['batch']],
  ['receivers: [otlp]\n      other:\n        - o', undefined],
])('completes the components of the file in both kinds of list: %j', (list, expected) => {
  const components = 'receivers: {otlp: {}, otlp/2: {}}\nprocessors: {batch: {}}'
  const doc = `${components}\nservice:\n  pipelines:\n    logs:\n      ${list}`
  const result = pipelineCompletion(new CompletionContext(EditorState.create({ doc }), doc.length, false))
  expect(result?.options.map(({ label }) => label)).toEqual(expected)
})
