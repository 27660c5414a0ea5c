// The evaluation report of one model, or of two side by side. Each part renders nothing if the reports lack it.
import { useMemo } from 'react'
import type { ApiResponse } from '../api'
import { formatNumber, Notice } from '../ui'
import { ConfusionMatrices } from './confusion'
import { ClassifierCurves, ResidualCurves } from './curves'
import { formatMetric } from './metrics'
import { Classes, Headline, Importance, Slices, WorstErrors } from './tables'
import type { Evaluated, Models, Report } from './types'
import './report.css'

/** The newest report format that this console can show. */
const format = 1

export interface NamedReport {
  /** The name of the model in legends and column headers. */
  name: string
  response: ApiResponse<'/runs/{run}/report'>
}

export default function ReportView({ first, second }: { first: NamedReport; second?: NamedReport }) {
  const a = useEvaluated(first, 1)
  const b = useEvaluated(second, 2)
  const models = useMemo((): Models | undefined => a && (b ? [a, b] : [a]), [a, b])
  if (!models || (second && !b)) return <Notice kind="error">The report is damaged, or a newer release of Weir wrote it.</Notice>
  const prefix = (model: Evaluated) => (b ? `${model.name}: ` : '')
  const sameData = models.every(({ report }) => report.data.digest === models[0].report.data.digest)
  const samePositive = models.every(({ report }) => report.positive === models[0].report.positive)
  return (
    <div className="report">
      {!sameData && (
        <Notice kind="error">
          <strong>These versions were evaluated on different records, weights or groups, so their metrics are not comparable.</strong>{' '}
          Evaluate both alike with <code>weir model evaluate</code>.
        </Notice>
      )}
      {sameData && !samePositive && (
        <Notice kind="error">
          <strong>These reports have different positive classes, so their metrics are not comparable.</strong> Evaluate both with the same{' '}
          <code>--positive</code>.
        </Notice>
      )}
      {models.map((model) => (
        <p key={model.name}>
          {prefix(model)}
          {describe(model.report)}
        </p>
      ))}
      {models.flatMap((model) =>
        model.report.warnings?.map((warning) => <Notice key={prefix(model) + warning}>{prefix(model) + warning}</Notice>),
      )}
      <div className="report-row">
        <Headline models={models} comparable={sameData && samePositive} />
        <Importance models={models} />
      </div>
      <ClassifierCurves models={models} />
      <ResidualCurves models={models} />
      <div className="report-row">
        <ConfusionMatrices models={models} />
        <Classes models={models} />
      </div>
      <Slices models={models} />
      <WorstErrors models={models} />
    </div>
  )
}

function useEvaluated(named: NamedReport | undefined, series: number): Evaluated | undefined {
  const name = named?.name ?? ''
  const report = named?.response.report as Report | undefined
  return useMemo(
    () =>
      report?.format === format ? { name, report, paint: { color: `var(--series-${series})`, dash: series > 1 ? [7, 4] : [] } } : undefined,
    [name, report, series],
  )
}

function describe({ data, positive, threshold }: Report): string {
  return [
    `${formatNumber(data.records)} records with the label “${data.label}”`,
    positive && ` and the positive class “${positive}”`,
    data.weight && `, weighted by “${data.weight}”`,
    data.group && `, grouped by “${data.group}”`,
    '.',
    data.sampled ? ` Curves, tables and some metrics use a random sample of ${formatNumber(data.sampled)}.` : '',
    threshold &&
      ` Decision threshold: predicts “${threshold.class}” at a probability of ${formatMetric(threshold.value)} or more (${threshold.objective}).`,
  ].join('')
}
