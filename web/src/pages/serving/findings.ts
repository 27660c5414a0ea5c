// Pure functions that turn the statistics of a deployment into what its pages report.
import type { Schemas } from '../../api'
import { formatPercent } from '../../ui/numbers'
import { stateOf } from './state'

type Summary = Schemas['ShowDeploymentResponse']
type Figures = Schemas['RecordFigures']
export type Records = Schemas['ShowRecordsResponse']

/** Finding is a problem of a deployment that needs attention. */
export interface Finding {
  state: 'failed' | 'warning'
  text: string
}

/** findingsOf returns the problems of a deployment, the most severe first. */
export function findingsOf(summary: Summary, records?: Records): Finding[] {
  const found: Finding[] = []
  const add = (state: Finding['state'], text: string) => found.push({ state, text })
  const { gateway_problem: problem, gateways_missing: areMissing } = summary.deployment ?? {}
  if (stateOf(summary) === 'failed' && !areMissing) add('failed', summary.summary ?? 'The deployment is unavailable.')
  if (problem) add(areMissing ? 'failed' : 'warning', `${problem.charAt(0).toUpperCase()}${problem.slice(1)}.`)
  for (const v of summary.versions ?? []) {
    const share = (value?: number | string) => `${formatPercent(Number(value))} of its recent requests`
    if (Number(v.failed) > 0) add('failed', `Version ${v.version} failed on ${share(v.failed)}.`)
    if (Number(v.refused) > 0) add('failed', `Version ${v.version} refused ${share(v.refused)} because of overload.`)
    if (v.top_rejection) {
      const { status, message } = v.top_rejection
      add('warning', `Version ${v.version} rejected ${share(v.rejected ?? 0)} as invalid. Most frequent error: ${status} ${message}`)
    }
  }
  for (const c of summary.trial?.conditions ?? []) if (c.state === 'broken') add('warning', `The canary violates a condition: ${c.text}`)
  if (summary.trial?.comparison?.outcome === 'worse') add('warning', 'The candidate is worse than the current version.')
  for (const v of records?.versions ?? []) {
    const names = [...(v.drifted ?? []).map((d) => d.name ?? ''), ...(v.drifted_prediction ? ['the predictions'] : [])]
    if (names.length > 0) add('warning', `Drift detected in ${new Intl.ListFormat('en-GB').format(names)} (version ${v.version}).`)
  }
  return found.toSorted((a, b) => Number(b.state === 'failed') - Number(a.state === 'failed'))
}

/** driftLabel summarizes the drift of the current version in a few words. */
export function driftLabel({ drift = '', versions }: Records): string {
  const inputs = versions?.[0]?.drifted?.length ?? 0
  if (drift !== 'drift') return drift.charAt(0).toUpperCase() + drift.slice(1)
  return inputs === 0 ? 'Predictions' : `${inputs}${inputs >= maxListed ? '+' : ''} ${inputs === 1 ? 'input' : 'inputs'}`
}

// These mirror serve/drift.go and model/drift.
const maxListed = 10
const minRecords = 200
const largePSI = 0.25
export const predictionName = 'weir_prediction'

export interface ColumnDrift {
  name: string
  status: 'Drift' | 'Moderate drift' | 'No drift' | 'Muted' | 'Not measured' | 'Too few records' | 'Not reported'
  /** Set only if the column has drifted. */
  psi?: number
  detail?: string
  missing: number
  unknown: number
}

/**
 * driftByColumn returns a row for the predictions and each input, largest drift first. The API names only the exceptions, and at
 * most maxListed of each kind, so an input has "No drift" only if the lists are known to be complete.
 */
export function driftByColumn(v: Figures, inputs: readonly string[], muted: readonly string[]): ColumnDrift[] {
  const { drifted = [], unmeasured_inputs: unmeasured = [], measured_inputs: measured = 0, missing = {}, unknown = {} } = v
  const isComplete = drifted.length < maxListed && measured + unmeasured.length === inputs.length
  const names = [...inputs, ...drifted.map((d) => d.name ?? ''), ...unmeasured, ...Object.keys(missing), ...Object.keys(unknown)]
  const rows = [...new Set([predictionName, ...names])].map((name): ColumnDrift => {
    const isPrediction = name === predictionName
    const row = { name, missing: Number(missing[name] ?? 0), unknown: Number(unknown[name] ?? 0) }
    const found = isPrediction ? v.drifted_prediction : drifted.find((d) => d.name === name)
    const psi = Number(found?.psi)
    if (found) return { ...row, status: psi > largePSI ? 'Drift' : 'Moderate drift', psi, detail: found.detail }
    if (muted.includes(name)) return { ...row, status: 'Muted' }
    if (isPrediction ? !v.measured_outputs : measured === 0 || unmeasured.includes(name)) return { ...row, status: 'Not measured' }
    if ((v.drift_records ?? 0) < minRecords) return { ...row, status: 'Too few records' }
    return { ...row, status: isPrediction || (isComplete && inputs.includes(name)) ? 'No drift' : 'Not reported' }
  })
  return rows.toSorted((a, b) => (b.psi ?? -1) - (a.psi ?? -1) || b.missing + b.unknown - a.missing - a.unknown)
}

/** isTrend reports whether measurements at these times, in seconds and ascending, are enough for a chart over time. */
export const isTrend = (times: readonly number[]): boolean => times.length >= 3 && (times.at(-1) ?? 0) - (times[0] ?? 0) >= 600
