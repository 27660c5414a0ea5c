// Pure functions that name, order and compare the metrics of reports.
import type { Metrics } from './types'

/** The known metrics in display order. better is 1 if higher is better, -1 if lower is, and 0 if neither. */
const known = new Map<string, { title: string; better: number }>([
  ['accuracy', { title: 'Accuracy', better: 1 }],
  ['auc', { title: 'ROC AUC', better: 1 }],
  ['group_auc', { title: 'Group AUC', better: 1 }],
  ['ndcg', { title: 'NDCG@10', better: 1 }],
  ['average_precision', { title: 'Average precision', better: 1 }],
  ['log_loss', { title: 'Log loss', better: -1 }],
  ['normalized_entropy', { title: 'Normalized entropy', better: -1 }],
  ['mrr', { title: 'MRR', better: 1 }],
  ['precision', { title: 'Precision', better: 1 }],
  ['recall', { title: 'Recall', better: 1 }],
  ['f1', { title: 'F1', better: 1 }],
  ['calibration', { title: 'Calibration ratio', better: 0 }],
  ['calibration_error', { title: 'Calibration error', better: -1 }],
  ['pinball_loss', { title: 'Pinball loss', better: -1 }],
  ['poisson_deviance', { title: 'Poisson deviance', better: -1 }],
  ['tweedie_deviance', { title: 'Tweedie deviance', better: -1 }],
  ['rmse', { title: 'RMSE', better: -1 }],
  ['mae', { title: 'MAE', better: -1 }],
  ['r2', { title: 'R²', better: 1 }],
  ['unknown_share', { title: 'Unseen categories', better: 0 }],
])

/** describe also knows the ranking metrics with a cutoff, such as recall@10. */
function describe(metric: string): { title: string; better: number } | undefined {
  if (!/^(ndcg|recall|mrr)@\d+$/.test(metric)) return known.get(metric)
  return { title: metric.toUpperCase().replace('RECALL', 'Recall'), better: 1 }
}

export const titleOf = (metric: string): string => describe(metric)?.title ?? metric

/** metricNames returns the names that occur in any of the sets, the known ones first. */
export function metricNames(sets: readonly Metrics[]): string[] {
  const present = new Set(sets.flatMap(Object.keys))
  return [...new Set([...known.keys(), ...present])].filter((name) => present.has(name))
}

/** judge reports whether a difference in a metric is an improvement, or returns '' if that is not defined. */
export function judge(metric: string, difference: number): 'better' | 'worse' | '' {
  const gain = difference * (describe(metric)?.better ?? 0)
  return gain > 0 ? 'better' : gain < 0 ? 'worse' : ''
}

/** join is a full outer join. Each row has one entry per list, which is undefined if the list lacks the row's key. */
export function join<T>(lists: readonly (readonly T[] | undefined)[], keyOf: (item: T) => string): { first: T; each: (T | undefined)[] }[] {
  const rows = new Map<string, { first: T; each: (T | undefined)[] }>()
  lists.forEach((list, i) => {
    for (const item of list ?? []) {
      const row = rows.get(keyOf(item)) ?? { first: item, each: lists.map(() => undefined) }
      row.each[i] = item
      rows.set(keyOf(item), row)
    }
  })
  return [...rows.values()]
}

/** formatMetric formats a value with four decimals, or four significant digits if it is large or tiny, so that columns align. */
export const formatMetric = (value: number | undefined): string => (value === undefined ? '–' : formatLike(value, value))

/** formatLike formats a value with the notation and the decimals that formatMetric chooses for another. */
export function formatLike(value: number, other: number): string {
  const size = Math.abs(other)
  if (size >= 1e15 || (size > 0 && size < 1e-3)) return value.toExponential(2)
  const digits = size > 0 && size < 0.1 ? 3 - Math.floor(Math.log10(size)) : size < 10 ? 4 : size < 1000 ? 2 : 0
  return (Number(value.toFixed(digits)) || 0).toLocaleString('en-US', { minimumFractionDigits: digits, maximumFractionDigits: digits })
}

/** formatDifference formats a difference like its metric, with a sign, but never rounds it to zero. */
export function formatDifference(difference: number, metric: number): string {
  const text = formatLike(difference, metric)
  return (difference > 0 ? '+' : '') + (/[1-9]/.test(text) ? text : formatMetric(difference))
}
