import { insertNewlineAndIndent } from '@codemirror/commands'
import { yaml } from '@codemirror/lang-yaml'
import { EditorState } from '@codemirror/state'
import { expect, it } from 'vitest'
import { indentation } from './indentation'

it.each([
  ['a:¶', '  '],
  ['a:\n  b: # why¶\n  c: 1', '    '],
  ['a:\n  b: 1¶', '  '],
  ['a:\n  # note:¶\n  b: 1', '  '],
  ['a:\n  b:\n    ¶', '    '],
  ['a:\n  - b:4317¶', '  '],
  ['a:\n  - b: 1¶', '    '],
  ['a:\n  - b:¶', '      '],
  ['a: |¶', '  '],
  ['a:\n¶  b: 1', '  b: 1'],
])('Enter keeps the indentation, and increases it in a new block: %j', (text, expected) => {
  const selection = { anchor: text.indexOf('¶') }
  let state = EditorState.create({ doc: text.replace('¶', ''), selection, extensions: [yaml(), indentation] })
  insertNewlineAndIndent({ state, dispatch: (transaction) => (state = transaction.state) })
  expect(state.doc.lineAt(state.selection.main.head).text).toBe(expected)
})
