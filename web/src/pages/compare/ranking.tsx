import { useMemo } from 'react'
import { type Column, formatterFor, parameterName, StateMark, Table } from '../../ui'
import { type Comparison, informativeMetrics, informativeSettings, lastPart, valueOfMetric } from './order'

/** The number of metric columns in addition to the ranking metric. */
const extraMetrics = 3

/** Ranking is a table with one row per run, best first. */
export function Ranking({ comparison, order, onHover }: { comparison: Comparison; order: number[]; onHover: (run: string) => void }) {
  const columns = useMemo<Column<number>[]>(() => {
    const metrics = informativeMetrics(comparison).slice(0, 1 + extraMetrics)
    return [
      {
        key: 'run',
        head: 'Run',
        width: '80px',
        cell: (i) => (
          <>
            <StateMark state={comparison.runs?.[i]?.pruned ? 'pruned' : comparison.runs?.[i]?.state} /> {comparison.runs?.[i]?.number}
          </>
        ),
      },
      ...metrics.map((metric): Column<number> => {
        const format = formatterFor(metric.values ?? [])
        return {
          key: `metric ${metric.name}`,
          head: <span title={metric.name}>{lastPart(metric.name ?? '')}</span>,
          align: 'right',
          width: 'minmax(70px, 1fr)',
          cell: (i) => {
            const value = valueOfMetric(comparison, metric.name, i)
            return metric.best?.includes(i) ? <b>{format(value)}</b> : format(value)
          },
        }
      }),
      ...informativeSettings(comparison).map(
        (setting): Column<number> => ({
          key: `setting ${setting.name}`,
          head: <span title={setting.name}>{parameterName(setting.name, setting.label)}</span>,
          align: setting.numeric ? 'right' : undefined,
          cell: (i) => <span title={setting.values?.[i]}>{setting.values?.[i] || '–'}</span>,
        }),
      ),
    ]
  }, [comparison])
  const number = (i: number) => String(comparison.runs?.[i]?.number)
  return (
    <>
      <h2>{comparison.ranking?.length ? 'Runs, best first' : 'Runs'}</h2>
      <Table
        name="Runs"
        rows={order}
        columns={columns}
        rowKey={number}
        href={(i) => `/runs/${number(i)}`}
        onHover={(i) => onHover(number(i))}
      />
    </>
  )
}
