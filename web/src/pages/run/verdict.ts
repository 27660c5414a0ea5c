// Puts the outputs of a compare step into words.
import { formatNumber } from '../../ui/numbers'

/** Comparison holds the outputs of a compare step. Without a baseline, it has only the first four. */
export interface Comparison {
  better?: boolean
  metric?: string
  score?: number
  records?: number
  score_against?: number
  /** The improvement, whichever direction the metric has, and its confidence interval. */
  difference?: number
  low?: number
  high?: number
  /** Set if the step limits it, unless no record has the positive class. */
  calibration?: number
}

export interface CompareSettings {
  against?: { name?: string; version?: number } | null
  confidence?: number
  tolerance?: number
  at_least?: number
  calibration?: number
}

export const baselineName = ({ against }: CompareSettings) =>
  against?.name && against.version ? `${against.name}@${against.version}` : 'the baseline'

/** describeVerdict says why a comparison passed or not. The output "better" is also true for a worse model within the tolerance. */
export function describeVerdict({ better, low, high, calibration }: Comparison, settings: CompareSettings): string {
  const limit = settings.calibration
  if (limit && calibration === undefined) return 'its calibration is undefined'
  if (limit && calibration !== undefined && Math.abs(calibration - 1) > limit)
    return `its calibration of ${formatNumber(calibration)} is outside the limit of ${formatNumber(1 - limit)} to ${formatNumber(1 + limit)}`
  if (low === undefined || high === undefined) return 'there is no earlier model to beat'
  const { tolerance = 0, at_least: atLeast = 0 } = settings
  const found = `${low > 0 ? 'better than' : high < 0 ? 'worse than' : 'not significantly different from'} ${baselineName(settings)}`
  if (better) return low > 0 ? found : `${found}, ${high < 0 ? 'but' : 'and'} within the tolerance of ${formatNumber(tolerance)}`
  if (tolerance > 0 && low < -tolerance)
    return `${found}, ${high < 0 ? 'and possibly' : 'but possibly worse'} by more than the tolerance of ${formatNumber(tolerance)}`
  if (low > 0 && low < atLeast) return `${found}, but possibly by less than the required ${formatNumber(atLeast)}`
  return tolerance > 0 || low > 0 ? `${found}, but only on its own training records` : found
}
