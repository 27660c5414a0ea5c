import { assignPaints, type Paint } from '../../chart'
import { formatNumber } from '../../ui'

/** toNumber converts an API float, which may be absent or a string such as "NaN". */
export const toNumber = (value?: number | string): number => Number(value ?? 0)

/** rounded formats a noisy measurement, such as a rate or a latency. */
export const rounded = (value: number): string => formatNumber(value, 3)

/** perSecond formats a request rate. The digits of a tiny one would only show how long ago the last request came. */
export const perSecond = (value: number): string => (value <= 0 ? '0' : value < 0.1 ? '< 0.1' : formatNumber(value, value < 1 ? 1 : 3))

export const milliseconds = (seconds: number): string => `${rounded(seconds * 1000)} ms`

/** versionName returns "version 3", or "MODEL 3" if the version belongs to a model other than the given one. */
export const versionName = (v: { model?: string; version?: number; shadow?: boolean }, of?: string): string =>
  `${v.model && of && v.model !== of ? v.model : 'version'} ${v.version}${v.shadow ? ' (shadow)' : ''}`

const eventNames: Record<string, string> = {
  serving: 'deployed',
  trying: 'rollout started',
  share: 'traffic changed',
  'taken back': 'rolled back',
}

/** eventName returns the label for an event in a deployment's history. The API's values are fixed for compatibility. */
export const eventName = (what = ''): string => eventNames[what] ?? what

interface Version {
  version?: number
  digest?: string
  shadow?: boolean
}

/** paintsFor assigns paints in version order, so that colors do not depend on which version is current. */
export function paintsFor(versions: Version[]): Map<string, Paint> {
  return assignPaints(versions.toSorted((a, b) => (a.version ?? 0) - (b.version ?? 0)).map(keyOf))
}

/** keyOf returns a key that is unique even if a version shadows itself. */
export const keyOf = (v: Version): string => `${v.version} ${v.digest}${v.shadow ? ' copies' : ''}`
