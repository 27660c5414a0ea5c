// The comparison of a rollout's versions by their live metrics, and the history of those metrics.
import type { Schemas } from '../../api'
import { Curves } from '../../chart'
import { DataTable, formatNumber, formatPercent, useParameter } from '../../ui'
import { isTrend } from './findings'
import { keyOf, paintsFor, rounded, toNumber, versionName } from './format'

type Metrics = Schemas['LiveMetrics']

interface Metric {
  title: string
  /** Whether the values are shares, which are shown as percentages. */
  isShare?: boolean
  of: (m?: Metrics) => number | string | undefined
}

/** metricsFor lists the metrics of a model, with the precision and recall of the given classes. */
const metricsFor = (classes: string[]): Metric[] => [
  { title: 'Accuracy', isShare: true, of: (m) => m?.accuracy },
  { title: 'AUC', of: (m) => m?.auc },
  { title: 'Log loss', of: (m) => m?.log_loss },
  { title: 'Calibration', of: (m) => m?.calibration },
  { title: 'MAE', of: (m) => m?.mae },
  { title: 'RMSE', of: (m) => m?.rmse },
  ...classes.flatMap((name): Metric[] => [
    { title: `Precision of ${name}`, isShare: true, of: (m) => m?.classes?.find((c) => c.name === name)?.precision },
    { title: `Recall of ${name}`, isShare: true, of: (m) => m?.classes?.find((c) => c.name === name)?.recall },
  ]),
]

/** classesOf returns the names of the classes, the rarest first. */
const classesOf = (m?: Metrics): string[] =>
  [...(m?.classes ?? [])].sort((a, b) => toNumber(a.records) - toNumber(b.records)).map((c) => c.name ?? '')

function format(metric: Metric, m?: Metrics): string {
  const value = metric.of(m)
  const number = toNumber(value)
  return value === undefined ? '–' : (metric.isShare ? formatPercent : formatNumber)(number)
}

/** Comparison shows both versions of a rollout on the same records or in the same period. */
export function Comparison({ comparison: c }: { comparison: Schemas['LiveComparison'] }) {
  const title = c.paired ? 'On the same records' : 'In the same period'
  const isAccuracy = c.metric === 'accuracy'
  const signed = (value?: number | string) => (toNumber(value) > 0 ? '+' : '') + rounded(toNumber(value) * (isAccuracy ? 100 : 1))
  const side = (head: string, m?: Metrics) => ({
    head: `${head}\n${formatNumber(toNumber(m?.records))} records`,
    align: 'right' as const,
    cell: (metric: Metric) => format(metric, m),
  })
  const classes = classesOf(c.current)
  const counts = classes.map(
    (name): Metric => ({ title: `Records of ${name}`, of: (m) => m?.classes?.find((k) => k.name === name)?.records ?? 0 }),
  )
  const rows = [...metricsFor(classes), ...counts].filter((metric) => (metric.of(c.current) ?? metric.of(c.candidate)) !== undefined)
  return (
    <div>
      <h3>{title}</h3>
      <p>
        The candidate’s {isAccuracy ? 'accuracy' : 'MAE'} differs by {signed(c.difference)}
        {isAccuracy && ' percentage points'} (
        {c.low === undefined ? 'too few records for an interval' : `95% interval: ${signed(c.low)} to ${signed(c.high)}`}).
      </p>
      <DataTable
        name={title}
        rows={rows}
        columns={[{ head: 'Metric', cell: (metric) => metric.title }, side('Current', c.current), side('Candidate', c.candidate)]}
      />
    </div>
  )
}

/** Classes shows the precision and recall of each class of each version. */
export function Classes({ versions, model }: { versions: Schemas['LiveVersion'][]; model?: string }) {
  const rows = versions.flatMap((v) => (v.total?.classes ?? []).map((c) => ({ ...c, version: versionName(v, model) })))
  const percent = (value?: number | string) => (value === undefined ? '–' : formatPercent(toNumber(value)))
  if (rows.length === 0) return null
  return (
    <DataTable
      name="Live accuracy by class"
      rows={rows}
      columns={[
        { head: 'Class', cell: (row) => row.name },
        { head: 'Version', cell: (row) => row.version },
        { head: 'Records', align: 'right', cell: (row) => formatNumber(toNumber(row.records)) },
        { head: 'Precision', align: 'right', cell: (row) => percent(row.precision) },
        { head: 'Recall', align: 'right', cell: (row) => percent(row.recall) },
      ]}
    />
  )
}

/** History plots the live metrics of each version by the time of the prediction. It starts with the rarest class. */
export function History({ versions, model }: { versions: Schemas['LiveVersion'][]; model?: string }) {
  const classes = classesOf(versions.find((v) => v.total?.classes?.length)?.total)
  const [chosen, choose] = useParameter('class', classes[0] ?? '')
  const paints = paintsFor(versions)
  const charts = metricsFor([chosen]).filter((metric) => versions.some((v) => v.history?.some((p) => metric.of(p.metrics) !== undefined)))
  if (charts.length === 0) return null
  if (!versions.some((v) => isTrend((v.history ?? []).map((p) => toNumber(p.start)))))
    return <p className="serving-note faint">The labels cover too short a time to show a trend.</p>
  return (
    <>
      <div className="serving-heading">
        <h3>By the time of the prediction</h3>
        {classes.length > 0 && (
          <div className="chart-tools">
            <label>
              Class{' '}
              <select aria-label="Class" value={chosen} onChange={(event) => choose(event.target.value)}>
                {classes.map((name) => (
                  <option key={name}>{name}</option>
                ))}
              </select>
            </label>
          </div>
        )}
      </div>
      <div className="serving-charts">
        {charts.map((metric, i) => (
          <Curves
            key={metric.title}
            title={metric.title}
            unit={metric.isShare ? '%' : undefined}
            series={versions.map((v) => ({
              key: keyOf(v),
              paint: paints.get(keyOf(v)),
              name: versionName(v, model),
              dots: 'joined' as const,
              x: (v.history ?? []).map((p) => 1000 * toNumber(p.start)),
              y: (v.history ?? []).map((p) => Number(metric.of(p.metrics)) * (metric.isShare ? 100 : 1)),
            }))}
            x="time"
            peaks
            height={140}
            group="quality"
            legend={i === 0}
          />
        ))}
      </div>
    </>
  )
}
