// The evaluation report, as model/evaluation defines it. The API passes it through as JSON, so it is not in the schema.
import type { Paint } from '../chart'

export type Metrics = Record<string, number | undefined>

export interface Report {
  format: number
  task: 'binary' | 'multiclass' | 'regression' | 'ranking'
  data: { digest: string; records: number; sampled?: number; label: string; weight?: string; group?: string }
  positive?: string
  metrics: Metrics
  baseline: { prediction: string; metrics: Metrics; metric: string; beaten: boolean }
  threshold?: { value: number; class: string; objective: string }
  classes?: { name: string; records: number; precision: number; recall: number; f1: number }[]
  confusion?: Confusion
  curves?: ClassCurves[]
  residuals?: Residuals
  slices?: { slice: string; value: string; records: number; metrics: Metrics }[]
  worst?: {
    record: number
    place?: string
    actual: string
    predicted: string
    error: number
    values?: { column: string; value: string }[]
  }[]
  importance?: { metric: string; records: number; repeats: number; columns: { column: string; mean: number; deviation: number }[] }
  warnings?: string[]
}

export interface Confusion {
  classes: string[]
  /** Whether there is one more row and column, for all classes that are not listed. */
  other?: boolean
  /** counts[actual][predicted] */
  counts: number[][]
}

export interface ClassCurves {
  class: string
  auc: number
  average_precision: number
  /** By descending threshold. */
  points: { threshold: number; false_positive_rate: number; recall: number; precision: number }[]
  calibration?: { predicted: number; observed: number; records: number }[]
}

export interface Residuals {
  mean: number
  deviation: number
  quantiles: { level: number; value: number }[]
  histogram: { low: number; high: number; count: number }[]
  by_prediction: { predicted: number; actual: number; rmse: number; records: number }[]
  sample: { predicted: number; actual: number }[]
}

/** Evaluated is a report with the name and the color of its model. */
export interface Evaluated {
  name: string
  paint: Paint
  report: Report
}

/** Views show one model, or compare two. */
export type Models = readonly [Evaluated] | readonly [Evaluated, Evaluated]
