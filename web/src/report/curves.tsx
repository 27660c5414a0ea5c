// The charts of a report. Two models share each chart.
import { useId, useMemo, useState } from 'react'
import { Curves, type CurvesProps, type Mark, type Series, type Zoom } from '../chart'
import { DataTable, formatPercent, useParameter } from '../ui'
import { formatMetric } from './metrics'
import type { ClassCurves, Evaluated, Models, Residuals } from './types'

type ChartProps = Pick<CurvesProps, 'title' | 'xName' | 'series' | 'marks' | 'range' | 'yRange' | 'zero'>

/** Chart has its own zoom and crosshair, because no two charts of a report have the same x axis. */
function Chart(props: ChartProps) {
  const [zoom, setZoom] = useState<Zoom>()
  return <Curves {...props} x="value" height={250} group={useId()} zoom={zoom} onZoom={setZoom} />
}

/** The range from 0 to 1, with a margin that keeps a line along the edge visible. */
const unit = [-0.01, 1.01] as const

/** toSeries plots items, whose x must ascend. */
function toSeries<T>(
  model: Evaluated,
  items: readonly T[],
  x: (item: T) => number,
  y: (item: T) => number,
  rest?: Partial<Series>,
): Series {
  return { key: model.name, name: model.name, paint: model.paint, x: items.map(x), y: items.map(y), ...rest }
}

const reference = (name: string, x: [number, number], y: [number, number]): Series => ({
  key: `reference ${name}`,
  name,
  x,
  y,
  faint: true,
})

/** ClassifierCurves plots one class against all others. For a single model, the other classes are drawn in gray. */
export function ClassifierCurves({ models }: { models: Models }) {
  const [selected, setSelected] = useParameter('class')
  const all = models.find((model) => model.report.curves?.length)?.report.curves ?? []
  const weakest = all.toSorted((a, b) => a.average_precision - b.average_precision)[0]
  const name = (all.find((curves) => curves.class === selected) ?? weakest)?.class
  const charts = useMemo(() => (name === undefined ? [] : classifierCharts(models, name)), [models, name])
  if (name === undefined)
    return (
      models[0].report.task === 'multiclass' && <p className="report-note">Curves are computed only for models with up to 20 classes.</p>
    )
  return (
    <section>
      <h3>Curves{all.length === 1 && ` of the class “${name}”`}</h3>
      {all.length > 1 && (
        <div className="chart-tools">
          <label>
            Class
            <select value={name} onChange={(event) => setSelected(event.target.value)}>
              {all.map((curves) => (
                <option key={curves.class} value={curves.class}>
                  {curves.class} (AUC {formatMetric(curves.auc)}, average precision {formatMetric(curves.average_precision)})
                </option>
              ))}
            </select>
          </label>
        </div>
      )}
      <div className="report-charts">
        {charts.map((chart) => (
          <Chart key={chart.title} {...chart} />
        ))}
      </div>
    </section>
  )
}

function classifierCharts(models: Models, name: string): ChartProps[] {
  const plotted = models.flatMap((model) =>
    (model.report.curves ?? []).filter((curves) => curves.class === name).map((curves) => ({ model, curves })),
  )
  const others = models.length > 1 ? [] : (models[0].report.curves ?? []).filter((curves) => curves.class !== name)
  const each = (plot: (model: Evaluated, curves: ClassCurves) => Series): Series[] => [
    ...plotted.map(({ model, curves }) => plot(model, curves)),
    ...others.map((curves) => ({
      ...plot(models[0], curves),
      key: `class ${curves.class}`,
      name: curves.class,
      paint: undefined,
      faint: true,
    })),
  ]
  const thresholds = (curves: ClassCurves) => curves.points.map((p) => `threshold ${formatMetric(p.threshold)}`)
  const roc = each((model, curves) => {
    const points = [{ false_positive_rate: 0, recall: 0 }, ...curves.points]
    return toSeries(
      model,
      points,
      (p) => p.false_positive_rate,
      (p) => p.recall,
      { notes: ['', ...thresholds(curves)] },
    )
  })
  const precisionRecall = each((model, curves) =>
    toSeries(
      model,
      curves.points,
      (p) => p.recall,
      (p) => p.precision,
      { notes: thresholds(curves) },
    ),
  )
  const calibration = plotted.flatMap(({ model, curves: { calibration: bins } }) =>
    bins
      ? [
          toSeries(
            model,
            bins,
            (bin) => bin.predicted,
            (bin) => bin.observed,
            { dots: 'joined', notes: bins.map((bin) => `${bin.records} records`) },
          ),
        ]
      : [],
  )
  const byThreshold = plotted.flatMap(({ model, curves }) =>
    (['precision', 'recall'] as const).map((metric, i) => {
      const title = models.length > 1 ? `${model.name} ${metric}` : metric
      const paint = { ...model.paint, dash: i ? [2, 3] : [] }
      return toSeries(
        model,
        curves.points.toReversed(),
        (p) => p.threshold,
        (p) => p[metric],
        { key: title, name: title, paint },
      )
    }),
  )
  const marks = plotted.flatMap(({ model: { name, report } }): Mark[] =>
    report.threshold ? [{ at: report.threshold.value, kind: 'threshold', message: `decision threshold of ${name}` }] : [],
  )
  const square = { range: unit, yRange: unit }
  const charts: ChartProps[] = [
    { title: 'ROC: recall', xName: 'false positive rate', series: [...roc, reference('random', [0, 1], [0, 1])], ...square },
    { title: 'PR: precision', xName: 'recall', series: precisionRecall, ...square },
    {
      title: 'Precision and recall',
      xName: 'threshold',
      series: byThreshold,
      marks,
      yRange: unit,
      range: calibration.length > 0 ? unit : undefined,
    },
  ]
  if (calibration.length > 0) {
    // The probabilities of a rare class occupy only a corner of the unit square.
    const top = Math.max(...calibration.flatMap((series) => [...series.x, ...series.y])) || 1
    const range = [-0.02 * top, 1.02 * top] as const
    const series = [...calibration, reference('calibrated', [0, top], [0, top])]
    charts.push({ title: 'Calibration: observed frequency', xName: 'predicted probability', series, range, yRange: range })
  }
  return charts
}

export function ResidualCurves({ models }: { models: Models }) {
  const plotted = useMemo(
    () => models.flatMap((model) => (model.report.residuals ? [{ model, residuals: model.report.residuals }] : [])),
    [models],
  )
  const charts = useMemo(() => residualCharts(plotted), [plotted])
  const quantiles = plotted[0]?.residuals.quantiles
  if (!quantiles) return null
  type Row = (typeof plotted)[number]
  const column = (head: string, value: (residuals: Residuals) => number | undefined) => ({
    head,
    align: 'right' as const,
    cell: (row: Row) => formatMetric(value(row.residuals)),
  })
  return (
    <section>
      <h3>Residuals (actual minus predicted)</h3>
      <div className="report-charts">
        {charts.map((chart) => (
          <Chart key={chart.title} {...chart} />
        ))}
      </div>
      <DataTable
        name="Residuals"
        rows={plotted}
        columns={[
          ...(models.length > 1 ? [{ head: 'Model', cell: (row: Row) => row.model.name }] : []),
          column('Mean', (r) => r.mean),
          column('Std. dev.', (r) => r.deviation),
          ...quantiles.map(({ level }, i) =>
            column(level === 0 ? 'Min' : level === 1 ? 'Max' : formatPercent(level), (r) => r.quantiles[i]?.value),
          ),
        ]}
      />
    </section>
  )
}

function residualCharts(plotted: { model: Evaluated; residuals: Residuals }[]): ChartProps[] {
  const each = (plot: (model: Evaluated, residuals: Residuals) => Series) => plotted.map(({ model, residuals }) => plot(model, residuals))
  const scatter = each((model, { sample }) =>
    toSeries(
      model,
      sample.toSorted((a, b) => a.predicted - b.predicted),
      (p) => p.predicted,
      (p) => p.actual,
      { dots: 'only' },
    ),
  )
  const predictions = plotted.flatMap(({ residuals: r }) => [...r.sample, ...r.by_prediction].map((p) => p.predicted))
  const extent: [number, number] = [Math.min(...predictions), Math.max(...predictions)]
  const margin = 0.02 * (extent[1] - extent[0] || 1)
  const range = [extent[0] - margin, extent[1] + margin] as const
  const bias = each((model, r) =>
    toSeries(
      model,
      r.by_prediction,
      (bin) => bin.predicted,
      (bin) => bin.actual - bin.predicted,
      { dots: 'joined' },
    ),
  )
  const error = each((model, r) =>
    toSeries(
      model,
      r.by_prediction,
      (bin) => bin.predicted,
      (bin) => bin.rmse,
      { dots: 'joined' },
    ),
  )
  // A density, unlike a count, is comparable between histograms whose bins differ in width.
  const density = each((model, { histogram }) => {
    const total = histogram.reduce((sum, bin) => sum + bin.count, 0)
    const corners = histogram.flatMap((bin) => [bin.low, bin.high].map((x) => ({ x, y: bin.count / total / (bin.high - bin.low || 1) })))
    return toSeries(
      model,
      corners,
      (corner) => corner.x,
      (corner) => corner.y,
    )
  })
  return [
    { title: 'Actual (sample)', xName: 'predicted', series: [...scatter, reference('exact', extent, extent)], range },
    { title: 'Density of residuals', xName: 'residual', series: density, zero: true },
    { title: 'Mean residual', xName: 'predicted', series: [...bias, reference('unbiased', extent, [0, 0])], range },
    { title: 'RMSE', xName: 'predicted', series: error, range, zero: true },
  ]
}
