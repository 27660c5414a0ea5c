import { Link } from 'wouter'
import { assignPaints, Swatch } from '../../chart'
import { formatterFor, parameterName, StateMark } from '../../ui'
import { type Comparison, informativeMetrics, type Setting, valueOfMetric } from './order'

/** SideBySide is a table with one column per run. It lists the parameters, input data and metrics that differ. */
export function SideBySide({ comparison }: { comparison: Comparison }) {
  const runs = comparison.runs ?? []
  const paints = assignPaints(runs.map((run) => String(run.number)))
  const section = (title: string, rows: readonly Setting[], short: (value: string) => string) =>
    rows.length > 0 && (
      <tbody>
        <tr>
          <th colSpan={runs.length + 1} scope="rowgroup">
            {title}
          </th>
        </tr>
        {rows.map((row) => (
          <tr key={row.name}>
            <th scope="row" title={row.name}>
              {parameterName(row.name, row.label)}
            </th>
            {runs.map((run, i) => (
              <td key={run.id} title={row.values?.[i]}>
                {row.values?.[i] ? short(row.values[i]) : '–'}
              </td>
            ))}
          </tr>
        ))}
      </tbody>
    )
  return (
    <div className="compare-table">
      <table>
        <thead>
          <tr>
            <td />
            {runs.map((run) => {
              const paint = paints.get(String(run.number))
              return (
                <th key={run.id} scope="col">
                  {paint && <Swatch paint={paint} />} <StateMark state={run.state} />
                  <Link href={`/runs/${run.number}`}>
                    {run.workflow} {run.number}
                  </Link>
                </th>
              )
            })}
          </tr>
        </thead>
        {section('Parameters that differ', comparison.settings ?? [], (value) => value)}
        {section('Input data that differs', comparison.data ?? [], (digest) => digest.slice(0, 24))}
        {section('Code that differs', comparison.code ?? [], (value) => value.slice(0, 40))}
        {informativeMetrics(comparison).length > 0 && (
          <tbody>
            <tr>
              <th colSpan={runs.length + 1} scope="rowgroup">
                Metrics
              </th>
            </tr>
            {informativeMetrics(comparison).map((metric) => {
              const format = formatterFor(metric.values ?? [])
              return (
                <tr key={metric.name}>
                  <th scope="row">{metric.name}</th>
                  {runs.map((run, i) => {
                    const value = format(valueOfMetric(comparison, metric.name, i))
                    return <td key={run.id}>{metric.best?.includes(i) ? <b title="Best value">{value}</b> : value}</td>
                  })}
                </tr>
              )
            })}
          </tbody>
        )}
      </table>
    </div>
  )
}
