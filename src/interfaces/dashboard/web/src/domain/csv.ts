export type Cell = string | number | null | undefined

/** Agents choose their own names and labels, so a text that a spreadsheet would run as a formula gets an apostrophe. */
function field(cell: Cell): string {
  const text = typeof cell === 'string' && /^\s*[=+\-@]/.test(cell) ? `'${cell}` : String(cell ?? '')
  return /[",;\t\r\n]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text
}

/** Writes records as RFC 4180 describes. The keys of the first record are the headings. */
export function toCsv(records: Record<string, Cell>[]): string {
  const headings = Object.keys(records[0] ?? {})
  const rows = [headings, ...records.map((record) => headings.map((heading) => record[heading]))]
  return rows.map((row) => `${row.map(field).join(',')}\r\n`).join('')
}
