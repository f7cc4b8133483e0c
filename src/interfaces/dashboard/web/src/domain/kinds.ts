/** Converts between the patterns of a notification and the kinds of messages that they match. */

const patternOf = (kind: string) => `${kind.split('.')[0]}.*`

export const kindsOf = (patterns: string[], known: string[]) =>
  known.filter((kind) => ['*', kind, patternOf(kind)].some((pattern) => patterns.includes(pattern)))

/** Uses a pattern wherever all of its kinds are chosen, so that later kinds are included. */
export function patternsOf(chosen: string[], known: string[]): string[] {
  const hasAll = (pattern: string) => kindsOf([pattern], known).every((kind) => chosen.includes(kind))
  const shortest = (kind: string) => ['*', patternOf(kind)].find(hasAll) ?? kind
  return [...new Set(known.filter((kind) => chosen.includes(kind)).map(shortest))]
}
