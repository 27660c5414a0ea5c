import { type Schemas, useGet } from '../../api'
import { Curves, Histogram } from '../../chart'
import { formatNumber, formatPercent, QueryView } from '../../ui'
import { keyOf, paintsFor, rounded, toNumber, versionName } from './format'

type Figures = Schemas['RecordFigures']

/** Drift shows how a deployment's inputs and predictions differ from the training data. */
export function Drift({ name }: { name: string }) {
  const query = useGet('/deployments/{name}/records', { name }, { pollMs: 15_000 })
  return (
    <section aria-label="Data drift">
      <h2>Data drift</h2>
      <QueryView query={query} rows={2}>
        {(data) => (
          <>
            <p>{data.summary}</p>
            {data.versions?.map((v) => (
              <Version key={v.version} figures={v} several={(data.versions?.length ?? 0) > 1} />
            ))}
          </>
        )}
      </QueryView>
      <History name={name} />
    </section>
  )
}

/** History plots the checks for drift of the last six hours. */
function History({ name }: { name: string }) {
  const { data } = useGet('/deployments/{name}/load', { name }, { pollMs: 30_000 })
  const paints = paintsFor(data?.versions ?? [])
  const versions = (data?.versions ?? []).filter((v) => v.drift?.length)
  if (versions.length === 0) return null
  return (
    <div className="serving-charts">
      {(['inputs', 'predictions'] as const).map((part) => (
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
          height={180}
          group="drift"
          legend={part === 'inputs'}
        />
      ))}
    </div>
  )
}

function Version({ figures: v, several }: { figures: Figures; several: boolean }) {
  const scores = v.scores ?? []
  const shares = (values?: Record<string, number | string>) => Object.entries(values ?? {}).filter(([, value]) => toNumber(value) > 0.001)
  const rows: { what: string; value: string; level: number }[] = [
    ...(v.drifted ?? []).map((d) => ({
      what: `Drift detected in ${d.name}`,
      value: `PSI ${rounded(toNumber(d.psi))}`,
      level: toNumber(d.psi),
    })),
    ...(v.drifted_prediction ? [v.drifted_prediction] : []).map((d) => ({
      what: 'Drift detected in the predictions',
      value: `PSI ${rounded(toNumber(d.psi))}`,
      level: toNumber(d.psi),
    })),
    ...shares(v.unknown).map(([column, value]) => ({
      what: `Values of ${column} unknown to the model`,
      value: formatPercent(toNumber(value)),
      level: toNumber(value),
    })),
    ...shares(v.missing).map(([column, value]) => ({
      what: `Missing values in ${column}`,
      value: formatPercent(toNumber(value)),
      level: toNumber(value),
    })),
  ]
  const metrics = Object.entries(v.metrics ?? {})
  if (rows.length + metrics.length + scores.length === 0) return null
  return (
    <div className="serving-drift">
      {several && <h3>Version {v.version}</h3>}
      {scores.length > 0 && (
        <div>
          <p>Distribution of predictions</p>
          <Histogram
            name="predictions"
            width={240}
            height={32}
            bars={scores.map((s) => ({ name: `up to ${formatNumber(toNumber(s.up_to))}`, value: s.records ?? 0 }))}
          />
          <p className="serving-scores faint">
            <span>≤ {formatNumber(toNumber(scores[0]?.up_to))}</span>
            <span>{formatNumber(v.records ?? 0)} predictions</span>
            <span>{scores.length > 1 && `> ${formatNumber(toNumber(scores.at(-2)?.up_to))}`}</span>
          </p>
        </div>
      )}
      {rows.length + metrics.length > 0 && (
        <dl>
          {rows.map((row) => (
            <div key={row.what}>
              <dt>{row.what}</dt>
              <dd>
                <i style={{ width: `${Math.min(row.level / 0.5, 1) * 60}px` }} /> {row.value}
              </dd>
            </div>
          ))}
          {metrics.map(([metric, mean]) => (
            <div key={metric}>
              <dt>{metric}</dt>
              <dd>{mean.mean === undefined ? 'no data' : `mean ${rounded(toNumber(mean.mean))}`}</dd>
            </div>
          ))}
        </dl>
      )}
    </div>
  )
}
