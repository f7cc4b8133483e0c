/** The parts of groups, and the groups that use a configuration. */
import type { File, Group, Part } from '~/api/types'

/** The maximum number of parts of a group. */
export const PARTS_MAX = 32

/** The times for which the dashboard offers a temporary part, in seconds. */
export const LIFETIMES = [600, 1_800, 3_600, 4 * 3_600, 86_400]

/** Returns the end of a part that stays for some seconds after `now`, which is in milliseconds. */
export const endAfter = (seconds: number, now: number) => new Date(now + seconds * 1_000).toISOString()

/** Selects the agents of one name. `ampora agents debug` writes the same text, so each can end the other's part. */
export const hostSelector = (name: string) => `name="${name.replace(/["\\]/g, '\\$&')}"`

/** Adds a temporary part, or replaces the one that has its name and selector. */
export const withTemporary = (parts: Part[], added: Part) => [
  ...parts.filter(({ name, selector, until }) => !until || name !== added.name || selector !== added.selector),
  added,
]

type Composed = Pick<Group, 'configuration' | 'parts'>

/** The use of a configuration by a group: as its own configuration, or as a part. */
export interface Use<G = Group> {
  group: G
  version: number
  part?: Part
}

/** Lists each use of a configuration in what the groups are assigned. */
export const usesOf = <G extends Composed>(name: string, groups: G[]): Use<G>[] =>
  groups.flatMap((group) => [
    ...(group.configuration?.name === name ? [{ group, version: group.configuration.version }] : []),
    ...group.parts.flatMap((part) =>
      part.name === name && part.version ? [{ group, version: part.version, part }] : [],
    ),
  ])

/** Returns the parts with this version of a permanent one, which is added if it is not among them. */
export function withVersion(parts: Part[], name: string, version: number): Part[] {
  const isMeant = (part: Part) => part.name === name && !part.until
  return parts.some(isMeant)
    ? parts.map((part) => (isMeant(part) ? { ...part, version } : part))
    : [...parts, { name, version }]
}

/** Guesses whether files are meant as a part. It has sections of a collector's configuration, but no receivers. */
export function looksLikePart(files: Pick<File, 'body'>[]) {
  const has = (section: RegExp) => files.some(({ body }) => section.test(body ?? ''))
  return has(/^(processors|exporters|connectors|extensions|service):/m) && !has(/^receivers:|"receivers"/m)
}

/** Splits `NAME@VERSION`. */
export function parseSource(source: string) {
  const [name = '', version] = source.split('@')
  return { name, version: Number(version) }
}

/** Pairs the old and the new version of each part that differs, as `NAME@VERSION`. A side without the part lacks one. */
export function changedParts(before: string[] = [], after: string[] = []) {
  const sides = [before.filter((one) => !after.includes(one)), after.filter((one) => !before.includes(one))]
  const names = new Set(sides.flat().map((source) => parseSource(source).name))
  return [...names].map((name) => sides.map((side) => side.find((source) => parseSource(source).name === name)))
}
