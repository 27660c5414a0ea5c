// The tabular parts of a report.
import { Bars } from '../chart'
import { type DataColumn, DataTable, formatNumber, MiddleEllipsis } from '../ui'
import { formatDifference, formatLike, formatMetric, join, judge, metricNames, titleOf } from './metrics'
import type { Models } from './types'

/** perModel returns one numeric column for each model. */
function perModel<Row>(
  models: Models,
  head: string,
  value: (row: Row, model: number) => number | undefined,
  format = formatMetric,
): DataColumn<Row>[] {
  return models.map(({ name }, i) => ({
    head: models.length > 1 ? `${head}\n${name}` : head,
    align: 'right',
    cell: (row) => format(value(row, i)),
  }))
}

const formatCount = (count?: number) => (count === undefined ? '–' : formatNumber(count))

/** recordColumns returns a column of record counts for each model, or a single one if the counts are equal. */
function recordColumns<Row extends { each: ({ records: number } | undefined)[] }>(models: Models, rows: Row[]): DataColumn<Row>[] {
  const equal = rows.every(({ each }) => each.every((item) => item?.records === each[0]?.records))
  return perModel<Row>(equal ? [models[0]] : models, 'Records', (row, i) => row.each[i]?.records, formatCount)
}

/** Headline lists the metrics beside those of the constant baseline. Only models scored on the same data and class are judged. */
export function Headline({ models, comparable }: { models: Models; comparable: boolean }) {
  const [a, b] = models
  const { baseline } = a.report
  const column = (head: string, metrics: typeof baseline.metrics): DataColumn<string> => ({
    head,
    align: 'right',
    cell: (metric) => formatMetric(metrics[metric]),
  })
  const difference = (metric: string) => {
    const value = (a.report.metrics[metric] ?? Number.NaN) - ((b?.report ?? baseline).metrics[metric] ?? Number.NaN)
    if (Number.isNaN(value)) return '–'
    return (
      <>
        {formatDifference(value, a.report.metrics[metric] ?? 0)} <span data-verdict={judge(metric, value)}>{judge(metric, value)}</span>
      </>
    )
  }
  const columns: DataColumn<string>[] = [
    { head: 'Metric', cell: titleOf },
    ...models.map((model) => column(b ? model.name : 'Model', model.report.metrics)),
  ]
  if (!b) columns.push(column('Baseline', baseline.metrics))
  if (comparable) columns.push({ head: 'Difference', align: 'right', cell: difference })
  if (b && comparable) columns.push(column('Baseline', baseline.metrics))
  return (
    <section>
      <h3>Metrics</h3>
      <DataTable name="Metrics" rows={metricNames(models.map((model) => model.report.metrics))} columns={columns} />
      {comparable && (
        <p className="report-note">
          {b && `The difference is ${a.name} minus ${b.name}. `}
          The baseline is a constant prediction:{' '}
          {a.report.task === 'regression' ? formatNumber(Number(baseline.prediction)) : `“${baseline.prediction}”`}.
          {a.report.task === 'multiclass' && ' Precision, recall and F1 are macro averages.'}
        </p>
      )}
    </section>
  )
}

export function Classes({ models }: { models: Models }) {
  const rows = join(
    models.map((model) => model.report.classes),
    (item) => item.name,
  )
  type Row = (typeof rows)[number]
  if (rows.length === 0) return null
  return (
    <section>
      <h3>Classes</h3>
      <DataTable
        name="Classes"
        rows={rows}
        columns={[
          { head: 'Class', cell: (row) => <MiddleEllipsis text={row.first.name || '(empty)'} /> },
          ...recordColumns(models, rows),
          ...(['precision', 'recall', 'f1'] as const).flatMap((metric) =>
            perModel<Row>(models, titleOf(metric), (row, i) => row.each[i]?.[metric]),
          ),
        ]}
      />
    </section>
  )
}

export function Slices({ models }: { models: Models }) {
  const rows = join(
    models.map((model) => model.report.slices),
    (item) => JSON.stringify([item.slice, item.value]),
  )
  type Row = (typeof rows)[number]
  if (rows.length === 0) return null
  const names = metricNames(rows.flatMap((row) => row.each.map((slice) => slice?.metrics ?? {})))
  return (
    <section>
      <h3>Slices</h3>
      <DataTable
        name="Slices"
        rows={rows}
        columns={[
          { head: 'Slice', cell: (row) => row.first.slice },
          { head: 'Value', cell: (row) => row.first.value || '(empty)' },
          ...recordColumns(models, rows),
          ...names.flatMap((metric) => perModel<Row>(models, titleOf(metric), (row, i) => row.each[i]?.metrics[metric])),
        ]}
      />
    </section>
  )
}

export function WorstErrors({ models }: { models: Models }) {
  return models.map(({ name, report: { worst = [], task } }) => {
    if (worst.length === 0) return null
    type Row = (typeof worst)[number]
    const title = models.length > 1 ? `Worst errors of ${name}` : 'Worst errors'
    const inputs = [...new Set(worst.flatMap((row) => row.values?.map((value) => value.column) ?? []))]
    const label = (head: string, text: (row: Row) => string): DataColumn<Row> =>
      task === 'regression' ? { head, align: 'right', cell: (row) => formatNumber(Number(text(row))) } : { head, cell: text }
    return (
      <section key={name}>
        <h3>{title}</h3>
        <DataTable
          name={title}
          rows={worst}
          columns={[
            { head: 'Record', cell: (row) => row.place || formatNumber(row.record + 1) },
            label('Actual', (row) => row.actual),
            label('Predicted', (row) => row.predicted),
            { head: 'Error', align: 'right', cell: (row) => formatMetric(row.error) },
            ...inputs.map((head) => ({ head, cell: (row: Row) => row.values?.find((value) => value.column === head)?.value })),
          ]}
        />
      </section>
    )
  })
}

export function Importance({ models }: { models: Models }) {
  const first = models.find((model) => model.report.importance)?.report.importance
  if (!first) return null
  // Values in different metrics cannot share a scale.
  const shown = models.filter((model) => model.report.importance?.metric === first.metric)
  const rows = join(
    shown.map((model) => model.report.importance?.columns),
    (item) => item.column,
  )
  const largest = Math.max(...rows.map((row) => Math.abs(row.first.mean)))
  return (
    <section className="report-importance">
      <h3>Permutation importance</h3>
      <Bars
        name="Permutation importance"
        series={shown.map(({ name, paint }) => ({ name: models.length > 1 ? name : '', color: paint.color }))}
        rows={rows.map((row) => ({
          name: row.first.column,
          values: row.each.map(
            (item) => item && { value: item.mean, text: `${formatLike(item.mean, largest)} ± ${formatLike(item.deviation, largest)}` },
          ),
        }))}
      />
      <p className="report-note">
        How much worse the metric ({titleOf(first.metric)}) gets when a column is shuffled: mean ± standard deviation of {first.repeats}{' '}
        shuffles of {formatNumber(first.records)} records.
      </p>
    </section>
  )
}
