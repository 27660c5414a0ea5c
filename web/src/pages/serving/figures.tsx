import type { Schemas } from '../../api'
import { formatNumber, formatPercent } from '../../ui'
import { driftLabel, type Records } from './findings'
import { milliseconds, perSecond, toNumber } from './format'

type Summary = Schemas['ShowDeploymentResponse']

export const rateOf = (d: Summary) =>
  (d.versions ?? []).filter((v) => !v.shadow).reduce((sum, v) => sum + toNumber(v.requests_per_second), 0)

/** worstOf returns the largest sum of the fields among a deployment's versions. */
export const worstOf = (d: Summary, ...fields: ('failed' | 'refused' | 'rejected' | 'p99_seconds')[]) =>
  Math.max(0, ...(d.versions ?? []).map((v) => fields.reduce((sum, field) => sum + toNumber(v[field]), 0)))

/** Figures shows the current state of a deployment in a row of numbers. */
export function Figures({ summary, records }: { summary: Summary; records?: Records }) {
  const rate = rateOf(summary)
  const scope = rate === 0 ? 'no recent requests' : (summary.versions?.length ?? 0) > 1 ? 'worst version' : 'last minute'
  const { model, version } = summary.deployment ?? {}
  const live = summary.feedback?.versions?.find((v) => v.model === model && v.version === version)?.total
  const quality =
    live?.accuracy !== undefined
      ? ['Live accuracy', formatPercent(toNumber(live.accuracy))]
      : live?.rmse !== undefined
        ? ['Live RMSE', formatNumber(toNumber(live.rmse))]
        : ['Live accuracy', '–']
  const figures = [
    ['Drift', records ? driftLabel(records) : '–', `${formatNumber(records?.versions?.[0]?.drift_records ?? 0)} recent records`],
    [...quality, live?.records ? `${formatNumber(live.records)} labeled records` : 'no labels'],
    ['Requests/s', perSecond(rate), 'last minute'],
    ['Errors', rate > 0 ? formatPercent(worstOf(summary, 'failed', 'refused')) : '–', scope],
    ['p99 latency', rate > 0 ? milliseconds(worstOf(summary, 'p99_seconds')) : '–', scope],
  ]
  return (
    <dl className="serving-figures">
      {figures.map(([title, value, note]) => (
        <div key={title}>
          <dt>{title}</dt>
          <dd>{value}</dd>
          <dd className="faint">{note}</dd>
        </div>
      ))}
    </dl>
  )
}
