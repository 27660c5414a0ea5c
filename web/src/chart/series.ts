import { formatNumber } from '../ui/numbers'
import type { Paint } from './paint'

/** Series is one curve of a chart. Its arrays have equal lengths, and x is ascending. */
export interface Series {
  /** A stable identity across data updates, such as a run number or a model version. */
  key: string
  /** The legend label, such as "run 7". */
  name: string
  /** Training steps, Unix times in milliseconds, or other values. */
  x: readonly number[]
  /** Non-finite values leave a gap. */
  y: readonly number[]
  /** The minimum and maximum of the values that each point summarizes, or the bounds of its interval. */
  low?: readonly number[]
  high?: readonly number[]
  /** The smoothed values. If present, they are drawn opaque and the raw values translucent. */
  smooth?: readonly number[]
  /** The Unix time at which each point was logged, in milliseconds. */
  times?: readonly number[]
  /** A remark on each point, shown with its value. */
  notes?: readonly string[]
  /** Draws a dot at each point, with or without the line. */
  dots?: 'joined' | 'only'
  /** Assigned automatically if absent. */
  paint?: Paint
  /** Whether to draw the series in gray and name it only on hover. */
  faint?: boolean
}

/** Mark is an event at a position on the x axis. */
export interface Mark {
  at: number
  kind: 'checkpoint' | 'restart' | 'threshold' | 'nan' | 'spike' | 'fork' | 'selected'
  message: string
}

/** XAxis is the kind of values on the x axis, and the word for them, such as "round" or "recall". */
export interface XAxis {
  kind: 'step' | 'time' | 'value'
  name: string
}

const clock = new Intl.DateTimeFormat('en-GB', { hour: '2-digit', minute: '2-digit', second: '2-digit' })
const day = new Intl.DateTimeFormat('en-GB', { day: 'numeric', month: 'short' })

/** formatX describes a position on the x axis: "step 1,200", "14:03:10", "23 Dec 14:03:10", "recall 0.85". */
export function formatX({ kind, name }: XAxis, value: number): string {
  if (kind === 'time') return `${day.format(value) === day.format() ? '' : `${day.format(value)} `}${clock.format(value)}`
  return `${name} ${kind === 'step' ? Math.round(value).toLocaleString('en-US') : value.toLocaleString('en-US', { maximumSignificantDigits: 4 })}`
}

/** lowerBound returns the first index whose x is at least value, or x.length if there is none. */
export function lowerBound(x: readonly number[], value: number): number {
  let low = 0
  let high = x.length
  while (low < high) {
    const middle = (low + high) >> 1
    if ((x[middle] as number) < value) low = middle + 1
    else high = middle
  }
  return low
}

/** nearest returns the index whose x is closest to value, or -1 if it is more than maxDistance away. */
export function nearest(x: readonly number[], value: number, maxDistance = Number.POSITIVE_INFINITY): number {
  const after = lowerBound(x, value)
  const before = after - 1
  const distance = (i: number) => Math.abs((x[i] ?? Number.POSITIVE_INFINITY) - value)
  const found = distance(after) < distance(before) ? after : before
  return distance(found) <= maxDistance ? found : -1
}

/** visible returns the index range between from and to, plus one point on each side so that lines reach the edges. */
export function visible(x: readonly number[], from: number, to: number): [number, number] {
  return [Math.max(lowerBound(x, from) - 1, 0), Math.min(lowerBound(x, to) + 1, x.length)]
}

export function rangeOfX(series: readonly Series[]): [number, number] {
  let from = Number.POSITIVE_INFINITY
  let to = Number.NEGATIVE_INFINITY
  for (const { x } of series) {
    if (x.length === 0) continue
    from = Math.min(from, x[0] as number)
    to = Math.max(to, x[x.length - 1] as number)
  }
  if (from > to) return [0, 1]
  return from === to ? [from - 1, to + 1] : [from, to]
}

/** With fewer points than this, no value is treated as an outlier. */
const minOutlierPoints = 50
/** An outlier is beyond the typical range by more than this multiple of that range. */
const outlierFactor = 4

/**
 * rangeOfY returns the padded range of the values between from and to. A logarithmic axis ignores values that are not
 * positive. Unless peaks is set, a linear axis excludes spikes that would flatten the rest of the curve; drawOutliers labels them.
 */
export function rangeOfY(series: readonly Series[], from: number, to: number, logarithmic: boolean, peaks = false): [number, number] {
  const lows: number[] = []
  const highs: number[] = []
  for (const s of series) {
    const [first, end] = visible(s.x, from, to)
    for (let i = first; i < end; i++) {
      const min = (s.low ?? s.y)[i] as number
      const max = (s.high ?? s.y)[i] as number
      if (Number.isFinite(max) && (!logarithmic || max > 0)) highs.push(max)
      if (Number.isFinite(min) && (!logarithmic || min > 0)) lows.push(min)
    }
  }
  lows.sort((a, b) => a - b)
  highs.sort((a, b) => a - b)
  let low = lows[0] ?? highs[0]
  let high = highs.at(-1)
  if (low === undefined || high === undefined) return logarithmic ? [0.1, 1] : [0, 1]
  if (logarithmic) return low === high ? [low / 2, high * 2] : [low / (high / low) ** 0.04, high * (high / low) ** 0.04]
  if (!peaks && highs.length >= minOutlierPoints) {
    const trimmed = Math.floor(highs.length / 100) + 1
    const typicalLow = lows[trimmed] ?? low
    const typicalHigh = highs[highs.length - 1 - trimmed] ?? high
    const typicalRange = typicalHigh - typicalLow
    if (typicalRange > 0 && high - typicalHigh > outlierFactor * typicalRange) high = typicalHigh + typicalRange / 4
    if (typicalRange > 0 && typicalLow - low > outlierFactor * typicalRange) low = typicalLow - typicalRange / 4
  }
  const padding = (high - low || Math.abs(high) || 1) * 0.05
  return [low >= 0 && low - padding < 0 ? 0 : low - padding, high + padding]
}

/** digitsFor returns the number of decimals needed to distinguish values within a range of the given size. */
export function digitsFor(range: number): number {
  return range > 0 ? Math.min(8, Math.max(0, 2 - Math.floor(Math.log10(range)))) : 3
}

/** formatValue formats a value with enough digits to distinguish it within a range of the given size. */
export function formatValue(value: number, range: number): string {
  const [size, digits] = [Math.abs(value), digitsFor(range)]
  const losesDigits = size !== 0 && (size < 1e-4 || size < 10 ** (2 - digits))
  if (!Number.isFinite(value) || losesDigits || size >= 1e15) return formatNumber(value)
  return value.toLocaleString('en-US', { minimumFractionDigits: digits, maximumFractionDigits: digits })
}
