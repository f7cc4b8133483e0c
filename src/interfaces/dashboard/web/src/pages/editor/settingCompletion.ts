import type { Completion, CompletionContext, CompletionResult } from '@codemirror/autocomplete'
import type { SettingsTable } from '~/api/types'

type SettingType = SettingsTable['types'][string]

/** A line up to the cursor: its indentation with the dashes of lists, perhaps a key, and the word being typed. */
const TYPED = /^((?: |- )+)(?:([\w.]+): +)?([\w.-]*)$/
/** A line that opens a block: its indentation with the dashes of lists, and a key without a value. */
const OPENING = /^((?: |- )*)([^\s#][^#]*?):\s*(&\S+\s*)?(#.*)?$/

/** The keys of the blocks that enclose a column, from the outermost. Lists add no key. */
function enclosingKeys(linesAbove: string[], column: number): string[] {
  const keys: string[] = []
  let inner = column
  for (const text of linesAbove.toReversed()) {
    const [, indent, key] = OPENING.exec(text) ?? []
    if (indent === undefined || !key || indent.length >= inner) continue
    keys.unshift(key)
    inner = indent.length
  }
  return keys
}

/** The type at a path such as `receivers`, `otlp/2`, `protocols`. A list stands for its items. */
function typeAt({ components, types }: SettingsTable, [section = '', id = '', ...keys]: string[]) {
  const find = (name = ''): SettingType | undefined =>
    types[name]?.kind === 'list' ? find(types[name].of) : types[name]
  let type = find(components[section]?.[id.split('/')[0] ?? ''])
  for (const key of keys) type = find(type?.of ?? type?.settings?.[key])
  return type
}

function optionsOf(table: SettingsTable, type: SettingType, isValue: boolean): Completion[] {
  const values = type.kind === 'boolean' ? ['true', 'false'] : type.values
  if (values) return values.filter(Boolean).map((label) => ({ label }))
  return Object.entries(isValue ? {} : (type.settings ?? {})).map(([label, name]) => {
    const kind = table.types[name]?.kind ?? 'any'
    const isBlock = ['list', 'map', 'object'].includes(kind)
    return { label, apply: isBlock ? `${label}:` : `${label}: `, detail: kind === 'any' ? undefined : kind }
  })
}

/** Inside a component: the names of its settings, or the allowed values of one. */
export function settingCompletion(
  { state, pos, explicit }: CompletionContext,
  table?: SettingsTable,
): CompletionResult | null {
  const line = state.doc.lineAt(pos)
  const [, indent, key, word = ''] = TYPED.exec(line.text) ?? []
  if (!table || !indent || pos !== line.to || !(word || explicit)) return null
  const parents = enclosingKeys([...state.doc.iterLines(1, line.number)], indent.length)
  const type = typeAt(table, key ? [...parents, key] : parents)
  if (!type) return null
  return { from: pos - word.length, options: optionsOf(table, type, Boolean(key)), validFor: /^[\w.-]*$/ }
}
