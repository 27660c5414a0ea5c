import { useState } from 'react'
import { type ApiError, type Schemas, useGet } from '../../api'
import { Curves, Histogram } from '../../chart'
import { Button, type DataColumn, DataTable, formatNumber, formatPercent, QueryView, StateMark } from '../../ui'
import { type ColumnDrift, driftByColumn, isTrend, predictionName, type Records } from './findings'
import { keyOf, paintsFor, toNumber, versionName } from './format'

type Figures = Schemas['RecordFigures']

/** Drift shows how a deployment's inputs and predictions differ from the training data. */
export function Drift({ name, query, muted }: { name: string; query: { data?: Records; error: ApiError | null }; muted: string[] }) {
  const [chosen, choose] = useState<number>()
  const versions = query.data?.versions ?? []
  const shown = versions.find((v) => v.version === chosen) ?? versions[0]
  return (
    <section aria-label="Data drift">
      <div className="serving-heading">
        <h2>Data drift</h2>
        {versions.length > 1 && (
          <span className="serving-spans">
            {versions.map((v) => (
              <button key={v.version} type="button" aria-pressed={v === shown} onClick={() => choose(v.version)}>
                {versionName(v)}
              </button>
            ))}
          </span>
        )}
      </div>
      <QueryView query={query} rows={2}>
        {(data) => (
          <>
            {/* The summary covers the current version, and repeats the table if there is drift. */}
            {shown === versions[0] && data.drift !== 'drift' ? (
              <p>{data.summary}</p>
            ) : (
              <p className="faint">
                {formatNumber(shown?.drift_records ?? 0)} recent records, compared with the training data. A population stability index
                (PSI) above 0.25 is a large change.
              </p>
            )}
            {shown && Boolean(shown.records) && <Version key={shown.version} figures={shown} muted={muted} />}
          </>
        )}
      </QueryView>
      <History name={name} />
    </section>
  )
}

/** History plots, on request, the checks for drift of the last six hours, if any found drift. */
function History({ name }: { name: string }) {
  const { data } = useGet('/deployments/{name}/load', { name }, { pollMs: 30_000 })
  const [isOpen, open] = useState(false)
  const paints = paintsFor(data?.versions ?? [])
  const versions = (data?.versions ?? []).filter((v) => isTrend((v.drift ?? []).map((check) => toNumber(check.time))))
  const parts = (['inputs', 'predictions'] as const).filter((part) =>
    versions.some((v) => v.drift?.some((check) => toNumber(check[part]) > 0)),
  )
  if (parts.length === 0) return null
  if (!isOpen)
    return (
      <Button kind="quiet" onClick={() => open(true)}>
        Show drift over time
      </Button>
    )
  return (
    <div className="serving-charts">
      {parts.map((part) => (
        <Curves
          key={part}
          title={`Largest drift of the ${part}`}
          unit="PSI"
          series={versions.map((v) => ({
            key: keyOf(v),
            paint: paints.get(keyOf(v)),
            name: versionName(v, name),
            dots: 'only' as const, // A line would suggest a trend where there was no traffic.
            x: (v.drift ?? []).map((check) => 1000 * toNumber(check.time)),
            y: (v.drift ?? []).map((check) => toNumber(check[part])),
          }))}
          x="time"
          zero
          peaks
          height={140}
          group="drift"
          legend={part === parts[0]}
        />
      ))}
    </div>
  )
}

/** The table is cut to this many rows until the user expands it. Columns with drift are always shown. */
const maxRows = 10

const share = (value: number) => (value > 0 ? formatPercent(value) : '–')

const columns: DataColumn<ColumnDrift>[] = [
  { head: 'Column', cell: ({ name }) => (name === predictionName ? <i>Predictions</i> : name) },
  {
    head: 'Status',
    cell: ({ status, psi }) => (
      <span className="serving-status" data-drift={psi !== undefined}>
        <span aria-hidden="true">
          <StateMark state={psi !== undefined ? 'warning' : status === 'No drift' ? 'succeeded' : 'waiting'} />
        </span>{' '}
        {status}
      </span>
    ),
  },
  {
    head: 'PSI',
    cell: ({ psi }) =>
      psi !== undefined && (
        <span className="serving-psi">
          {psi.toFixed(2)} <i style={{ width: `${Math.min(psi, 1) * 56}px` }} />
        </span>
      ),
  },
  { head: 'Largest change', cell: (row) => <span className="serving-detail">{row.detail}</span> },
  { head: 'Missing', align: 'right', cell: (row) => share(row.missing) },
  { head: 'Unknown', align: 'right', cell: (row) => share(row.unknown) },
]

function Version({ figures: v, muted }: { figures: Figures; muted: string[] }) {
  const [isExpanded, expand] = useState(false)
  const signature = useGet('/models/{model}/signature', { model: `${v.model}@${v.version}` })
  const rows = driftByColumn(v, signature.data?.takes?.map((input) => input.name ?? '') ?? [], muted)
  const shown = rows.filter((row, i) => isExpanded || i < maxRows || row.psi !== undefined)
  const hasDrift = rows.some((row) => row.psi !== undefined)
  const scores = v.scores ?? []
  const metrics = Object.entries(v.metrics ?? {})
  return (
    <>
      <div className="serving-wide">
        <DataTable name="Drift by column" rows={shown} columns={hasDrift ? columns : columns.toSpliced(2, 2)} />
      </div>
      {shown.length < rows.length && (
        <Button kind="quiet" onClick={() => expand(true)}>
          Show {formatNumber(rows.length - shown.length)} more
        </Button>
      )}
      <div className="serving-drift">
        {scores.length > 1 && (
          <div>
            <p>Distribution of predictions</p>
            <Histogram
              name="predictions"
              width={240}
              height={32}
              bars={scores.map((s, i) => ({
                name:
                  i < scores.length - 1
                    ? `up to ${formatNumber(toNumber(s.up_to))}`
                    : `above ${formatNumber(toNumber(scores[i - 1]?.up_to))}`,
                value: s.records ?? 0,
              }))}
            />
            <p className="serving-scores faint">
              <span>≤ {formatNumber(toNumber(scores[0]?.up_to))}</span>
              <span>{formatNumber(v.records ?? 0)} predictions</span>
              <span>&gt; {formatNumber(toNumber(scores.at(-2)?.up_to))}</span>
            </p>
          </div>
        )}
        {metrics.length > 0 && (
          <DataTable
            name="Custom metrics"
            rows={metrics}
            columns={[
              { head: 'Custom metric', cell: ([metric]) => metric },
              { head: 'Mean', align: 'right', cell: ([, { mean }]) => (mean === undefined ? 'no data' : formatNumber(toNumber(mean))) },
            ]}
          />
        )}
      </div>
    </>
  )
}
