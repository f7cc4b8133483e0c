import { indentService } from '@codemirror/language'

/** Indents a new line like the one before, and further after a key that opens a block. */
export const indentation = indentService.of(({ state, simulatedBreak, unit }, pos) => {
  const line = state.doc.lineAt(pos)
  const before = line.text.slice(0, pos - line.from).replace(/(^|\s+)#.*/, '')
  // The language knows how to indent between brackets.
  if (simulatedBreak !== pos || /[[{,]\s*$/.test(before)) return undefined
  // The keys of an item in a list stand behind its dash.
  const { length } = (/:(\s|$)/.test(before) ? /^( |- )*/ : /^ */).exec(line.text)![0]
  return /:( +[|>][+-]?)?\s*$/.test(before) ? length + unit : length
})
