/** Chooses the markers that a chart draws, and places their labels. */
export interface Marker {
  at: string
  label: string
}

/** The width of this text separates a label from its line, and from the next label. */
const PADDING = 'n'

interface Placed {
  x: number
  label: string
}

/**
 * Returns the markers, oldest first, that lie in a chart from `start` on. Nothing can be compared before the `first`
 * point, so only the last marker before it stays. Times are seconds since 1970.
 */
export function markersWithin(markers: Marker[], start: number, first: number) {
  const within = markers
    .map(({ at, label }) => ({ time: Date.parse(at) / 1_000, label }))
    .filter(({ time }) => time >= start)
  return within.filter((_, index) => (within[index + 1]?.time ?? Infinity) > first)
}

/**
 * Returns the labels of markers, newest first. A label stands left of its line unless it would pass `edge`. It also
 * counts the older markers whose own labels it would cover.
 */
export function labelsOf(markers: Placed[], edge: number, widthOf: (text: string) => number) {
  const span = (x: number, text: string) => {
    const width = widthOf(text) + widthOf(PADDING)
    return x - width < edge ? { left: x, right: x + width } : { left: x - width, right: x }
  }
  const labels: (Placed & { text: string; left: number; more: number })[] = []
  for (const { x, label } of markers.toReversed()) {
    const newer = labels.at(-1)
    if (newer && span(x, label).right + widthOf(PADDING) >= newer.left) {
      newer.text = `${newer.label} (+${++newer.more} earlier)`
      // A label that turned to the right now could cover a newer one.
      newer.left = newer.left < newer.x ? Math.max(0, newer.x - widthOf(newer.text) - widthOf(PADDING)) : newer.x
    } else labels.push({ x, label, text: label, left: span(x, label).left, more: 0 })
  }
  return labels.map(({ x, text, left }) => ({ x, text, left: left < x ? left : x + widthOf(PADDING) }))
}
