import type { ApiResponse } from '../../api'
import type { Axis } from '../../chart'
import { parameterName } from '../../ui'

export type Comparison = ApiResponse<'/compare'>
export type Setting = NonNullable<Comparison['settings']>[number]

export const lastPart = (name: string) => name.slice(name.lastIndexOf('.') + 1)

/**
 * valueOfMetric returns a run's value of a metric, or undefined if it is missing or NaN, which JSON encodes as a
 * string.
 */
export function valueOfMetric(comparison: Comparison, metric: string | undefined, run: number): number | undefined {
  const value = comparison.metrics?.find((m) => m.name === metric)?.values?.[run]
  return typeof value === 'number' ? value : undefined
}

/** orderOf returns the indexes of the runs: the coordinator's ranking, then the runs that are not ranked. */
export function orderOf(comparison: Comparison): number[] {
  return [...new Set([...(comparison.ranking ?? []), ...(comparison.runs ?? []).keys()])]
}

/** isInformative reports whether a parameter is numeric, or categorical with values that repeat across runs. */
export function isInformative(setting: Setting): boolean {
  const values = setting.values ?? []
  return Boolean(setting.numeric) || new Set(values).size <= Math.max(2, values.length / 2)
}

/** The maximum number of parameters shown as axes or columns. */
const maxSettings = 6

export const informativeSettings = (comparison: Comparison) => (comparison.settings ?? []).filter(isInformative).slice(0, maxSettings)

/** axesOf returns the axes of the parallel coordinates chart: the informative parameters, then the ranking metric. */
export function axesOf(comparison: Comparison): Axis[] {
  const axes: Axis[] = informativeSettings(comparison)
    .map((setting) => ({
      name: parameterName(setting.name, setting.label),
      values: (setting.values ?? []).map((value) => (value === '' ? undefined : setting.numeric ? Number(value) : value)),
      logarithmic: setting.logarithmic,
    }))
    .reverse() // Put the most important parameter next to the metric.
  if (comparison.metric) {
    axes.push({
      name: lastPart(comparison.metric),
      values: (comparison.runs ?? []).map((_, i) => valueOfMetric(comparison, comparison.metric, i)),
    })
  }
  return axes
}

/** informativeMetrics returns the ranking metric and the results that differ between runs. It omits counts and timings. */
export const informativeMetrics = (comparison: Comparison) =>
  (comparison.metrics ?? []).filter(
    (metric) => metric.name === comparison.metric || (!metric.incidental && new Set(metric.values).size > 1),
  )

/** tableOf returns a header and a record for each run, best first, with all metrics and the parameters that differ. */
export function tableOf(comparison: Comparison): unknown[][] {
  const { runs = [], metrics = [], settings = [] } = comparison
  const header = ['number', 'workflow', 'state', ...metrics.map((m) => `metrics.${m.name}`), ...settings.map((s) => `params.${s.name}`)]
  const records = orderOf(comparison).map((i) => [
    runs[i]?.number,
    runs[i]?.workflow,
    runs[i]?.state,
    ...metrics.map((metric) => valueOfMetric(comparison, metric.name, i)),
    ...settings.map((setting) => setting.values?.[i]),
  ])
  return [header, ...records]
}
