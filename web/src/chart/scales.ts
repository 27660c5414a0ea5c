/** Axis is one parameter or metric in a parallel coordinates chart. */
export interface Axis {
  /** The key and title, such as "rate". */
  name: string
  /** One value per line, or undefined if the line has none. Strings are treated as categories. */
  values: readonly (number | string | undefined)[]
  logarithmic?: boolean
}

/** Scale maps the values of an axis to positions from 0 (bottom) to 1 (top). */
export interface Scale {
  /** One position per line, or undefined if the line has no value. */
  positions: readonly (number | undefined)[]
  /** The tick labels. */
  labels: { text: string; position: number }[]
}

/** formatTick formats a tick value with enough digits to distinguish it from a neighbor that is step away. */
export function formatTick(value: number, step: number): string {
  return (value || 0).toLocaleString('en-US', { maximumFractionDigits: Math.min(20, Math.max(0, 1 - Math.floor(Math.log10(step)))) })
}

/** A numeric axis with at most this many distinct values labels all of them. */
const maxLabels = 8

export function scaleOf(axis: Axis): Scale {
  const present = axis.values.filter((value) => value !== undefined)
  if (present.every((value) => typeof value === 'number')) {
    const numbers = present as number[]
    const transform = axis.logarithmic ? Math.log : (x: number) => x
    const low = transform(Math.min(...numbers))
    const range = transform(Math.max(...numbers)) - low
    const position = (x: number) => (range > 0 ? (transform(x) - low) / range : 0.5)
    const distinct = [...new Set(numbers)].sort((a, b) => a - b)
    const ticks = distinct.length <= maxLabels ? distinct : [distinct[0] as number, distinct.at(-1) as number]
    return {
      positions: axis.values.map((value) => (value === undefined ? undefined : position(value as number))),
      labels: dropOverlapping(ticks.map((x) => ({ text: String(Number(x.toPrecision(4))), position: position(x) }))),
    }
  }
  const distinct = [...new Set(present.map(String))].sort()
  const position = (text: string) => (distinct.length > 1 ? distinct.indexOf(text) / (distinct.length - 1) : 0.5)
  const ticks = distinct.length <= 3 * maxLabels ? distinct : [distinct[0] as string, distinct.at(-1) as string]
  return {
    positions: axis.values.map((value) => (value === undefined ? undefined : position(String(value)))),
    labels: dropOverlapping(ticks.map((text) => ({ text, position: position(text) }))),
  }
}

/** dropOverlapping removes labels that would overlap. It keeps the first and the last. */
function dropOverlapping(labels: Scale['labels']): Scale['labels'] {
  const kept: Scale['labels'] = []
  const last = labels.at(-1)
  for (const label of labels) {
    const free = kept.length === 0 || label.position - (kept.at(-1)?.position ?? 0) > 0.06
    if (label === last ? label.position > 0 || kept.length === 0 : free && (last?.position ?? 1) - label.position > 0.06) kept.push(label)
  }
  return kept
}
