import type { ReactNode } from 'react'
import { Link } from 'wouter'
import { type Column, Duration, formatDuration, formatNumber, parameterName, StateMark, Time } from '../../ui'
import { userTags } from '../run/types'
import type { Row, Summary } from './list'

/** splitField splits a field such as "params.rate" into its kind and its name, which may be quoted with backticks. */
export function splitField(field: string): { kind: string; name: string } {
  const at = field.indexOf('.')
  if (at < 0) return { kind: 'attributes', name: field }
  return { kind: field.slice(0, at), name: field.slice(at + 1).replace(/^`(.*)`$/, (_, name: string) => name.replaceAll('``', '`')) }
}

export const lastPart = (name: string) => name.slice(name.lastIndexOf('.') + 1)

function formatValue(value: unknown): ReactNode {
  if (value === undefined || value === null) return null
  if (typeof value === 'string' && /^\/|:\/\//.test(value)) return <span title={value}>{value.replace(/\/+$/, '').split('/').at(-1)}</span>
  return typeof value === 'object' ? JSON.stringify(value) : String(value)
}

/** readField returns a run's value of a field, formatted for display. */
function readField(run: Summary, field: string): ReactNode {
  const { kind, name } = splitField(field)
  if (kind === 'params') return formatValue(run.params?.[name])
  if (kind === 'tags') return run.tags?.[name]
  if (kind === 'metrics') {
    const value = run.metrics?.[name]
    return typeof value === 'number' ? formatNumber(value) : value
  }
  if (name === 'duration') return run.started_at && run.ended_at && formatDuration(Date.parse(run.ended_at) - Date.parse(run.started_at))
  const instants: Record<string, string | undefined> = { submitted: run.submitted_at, started: run.started_at, ended: run.ended_at }
  if (name in instants) return <Time at={instants[name]} />
  return formatValue((run as Record<string, unknown>)[name])
}

/** primaryMetric returns the value of a run's primary metric. */
function primaryMetric(run: Summary): number | undefined {
  const value = run.metrics?.[run.main_metric ?? '']
  return typeof value === 'number' ? value : undefined
}

/**
 * commonMetricName returns the most frequent short name among the rows' primary metrics. These can differ: a sweep has
 * the metric of its best run, and an active run may only have its loss.
 */
function commonMetricName(rows: readonly (Row | undefined)[]): string | undefined {
  const votes = new Map<string, number>()
  for (const row of rows) {
    if (!row || primaryMetric(row.run) === undefined) continue
    const name = lastPart(row.run.main_metric ?? '')
    votes.set(name, (votes.get(name) ?? 0) + 1)
  }
  return [...votes].sort(([, a], [, b]) => b - a)[0]?.[0]
}

/** scaleOf returns the most common primary metric, and its range in each workflow, since only those runs are comparable. */
function scaleOf(rows: readonly (Row | undefined)[]) {
  const name = commonMetricName(rows)
  const ranges = new Map<string | undefined, { low: number; high: number }>()
  rows.forEach((row) => {
    const value = row && primaryMetric(row.run)
    if (!row || value === undefined || lastPart(row.run.main_metric ?? '') !== name) return
    const { low, high } = ranges.get(row.run.workflow) ?? { low: value, high: value }
    ranges.set(row.run.workflow, { low: Math.min(low, value), high: Math.max(high, value) })
  })
  return { name, ranges }
}

/** formatWithin formats a value with four significant digits, or with more to distinguish it within a range of the given size. */
function formatWithin(value: number, spread: number): string {
  const decimalsFor = (size: number, digits: number) => digits - 1 - Math.floor(Math.log10(size))
  const decimals = Math.min(6, decimalsFor(spread, 3))
  const needsMore = spread > 0 && decimals > Math.max(0, decimalsFor(Math.abs(value), 4))
  return needsMore ? value.toFixed(decimals) : formatNumber(value)
}

export interface ColumnOptions {
  rows: readonly (Row | undefined)[]
  distinguishing: readonly string[]
  extra: readonly string[]
  opened: ReadonlySet<string>
  onToggle: (id: string) => void
  /** The current sort field and direction. */
  sorted?: { field: string; by: 'up' | 'down' }
  onSort: (field: string) => void
}

/** columnsOf returns the columns of the run table. */
export function columnsOf({ rows, distinguishing, extra, opened, onToggle, sorted, onSort }: ColumnOptions): Column<Row>[] {
  const scale = scaleOf(rows)
  const sort = (field: string) => ({ by: sorted?.field === field ? sorted.by : undefined, onSort: () => onSort(field) })
  const field = (name: string): Column<Row> => ({
    key: name,
    head: <span title={name}>{parameterName(splitField(name).name, lastPart(splitField(name).name))}</span>,
    width: 'minmax(56px, 112px)',
    align: 'right',
    cell: ({ run }) => readField(run, name),
    sort: sort(name),
  })
  const all: (Column<Row> | false)[] = [
    {
      key: 'state',
      head: '',
      width: '16px',
      cell: ({ run }) => <StateMark state={run.pruned ? 'pruned' : run.state} title={run.failure ? `failed: ${run.failure}` : undefined} />,
    },
    {
      key: 'workflow',
      head: 'Run',
      width: 'minmax(160px, 3fr)',
      cell: ({ run, child }) => (
        <span className="runs-name" data-child={child}>
          <Link href={`/runs/${run.number}`}>
            {[run.workflow, run.name].filter(Boolean).join(' / ')} <span className="faint">{run.number}</span>
          </Link>
          {Boolean(run.children) && (
            <button
              type="button"
              aria-expanded={opened.has(run.id ?? '')}
              title="Show or hide child runs"
              onClick={() => onToggle(run.id ?? '')}
            >
              {opened.has(run.id ?? '') ? '▾' : '▸'} {run.children}
            </button>
          )}
          {run.note && <span className="faint">{run.note}</span>}
          {userTags(run.tags).map(([name, value]) => (
            <span key={name} className="faint">
              {name}={value}
            </span>
          ))}
        </span>
      ),
    },
    ...[...new Set([...distinguishing, ...extra])].filter((name) => name !== 'user').map(field),
    scale.name !== undefined && {
      key: 'metric',
      head: scale.name,
      width: '136px',
      align: 'right',
      sort: sort(`metrics.${scale.name}`),
      cell: ({ run }) => {
        const value = primaryMetric(run)
        if (value === undefined) return null
        const own = lastPart(run.main_metric ?? '')
        if (own !== scale.name || run.main_metric_direction_unknown)
          return (
            <span title={`${run.main_metric} ${value}`}>
              <span className="faint">{own}</span> {formatNumber(value)}
            </span>
          )
        const { low, high } = scale.ranges.get(run.workflow) ?? { low: value, high: value }
        if (low === high) return <span title={`${run.main_metric} ${value}`}>{formatNumber(value)}</span>
        const part = (value - low) / (high - low)
        return (
          <span className="runs-metric" title={`${run.main_metric} ${value}. Among the runs of ${run.workflow}, a longer bar is better.`}>
            <i style={{ width: `${Math.round(4 + 44 * (run.main_metric_lower ? 1 - part : part))}px` }} />
            {formatWithin(value, high - low)}
          </span>
        )
      },
    },
    {
      key: 'start',
      head: 'Submitted',
      width: '104px',
      align: 'right',
      plain: true,
      sort: sort('submitted'),
      cell: ({ run }) => <Time at={run.submitted_at} />,
    },
    {
      key: 'length',
      head: 'Duration',
      width: '88px',
      align: 'right',
      plain: true,
      sort: sort('duration'),
      cell: ({ run }) => <Duration from={run.started_at} to={run.ended_at} />,
    },
    { key: 'user', head: 'User', width: '72px', narrow: false, cell: ({ run }) => run.user },
  ]
  return all.filter((column) => column !== false)
}
