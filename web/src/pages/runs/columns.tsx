import type { ReactNode } from 'react'
import { Link } from 'wouter'
import { type Column, Duration, formatDuration, formatNumber, formatterFor, NotExact, parameterName, StateMark, Time } from '../../ui'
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
  if (typeof value === 'number' && !Number.isInteger(value)) return <span title={String(value)}>{formatNumber(value)}</span>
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

/** Only runs with the same key are compared: those of one workflow and project with the same primary metric, or the children of one run. */
const peerKey = ({ run, child }: Row) => [child ? run.parent?.split('/')[0] : '', run.workflow, run.project, run.main_metric].join(' ')

/** scalesOf returns the range and the format of the primary metric among each set of comparable runs. */
function scalesOf(rows: readonly Row[]) {
  const peers = new Map<string, number[]>()
  for (const row of rows) {
    const value = primaryMetric(row.run)
    if (value !== undefined) peers.set(peerKey(row), [...(peers.get(peerKey(row)) ?? []), value])
  }
  return new Map(
    [...peers].map(([key, values]) => [
      key,
      { low: Math.min(...values), high: Math.max(...values), count: values.length, format: formatterFor(values) },
    ]),
  )
}

/** metricColumn shows the primary metric. Bars would invite a comparison across workflows, so a mixed list only marks the extremes. */
function metricColumn(rows: readonly Row[], isMixed: boolean, isComplete: boolean, sort: (field: string) => Column<Row>['sort']) {
  const scales = scalesOf(rows)
  const scored = rows.filter(({ run }) => primaryMetric(run) !== undefined)
  if (scored.length === 0) return false
  // Within a workflow, an active run may only have its loss.
  const first = scored.find(({ run }) => run.state === 'succeeded') ?? scored[0]
  const common = isMixed ? undefined : lastPart(first?.run.main_metric ?? '')
  const cell = (row: Row) => {
    const { run } = row
    const [value, scale, name] = [primaryMetric(run), scales.get(peerKey(row)), lastPart(run.main_metric ?? '')]
    if (value === undefined || !scale) return null
    const isRanked = scale.low < scale.high && !run.main_metric_direction_unknown
    const merit = (run.main_metric_lower ? scale.high - value : value - scale.low) / (scale.high - scale.low)
    const isFirst = isRanked && isComplete && merit === 1
    const hasBar = isRanked && name === common
    const note = hasBar ? '. A longer bar is better.' : isFirst ? `. No listed run of ${run.workflow} is better.` : ''
    return (
      <span className="runs-metric" title={`${run.main_metric} ${value}${note}`}>
        {hasBar && <i style={{ width: `${Math.round(4 + 92 * merit)}px` }} data-first={isFirst} />}
        {isFirst && isMixed && (
          <small>
            {run.main_metric_lower ? 'lowest' : 'highest'} of {scale.count}
          </small>
        )}
        {name !== common && <span className="faint">{name}</span>}
        <span className="runs-value">{isFirst ? <b>{scale.format(value)}</b> : scale.format(value)}</span>
      </span>
    )
  }
  const column: Column<Row> = {
    key: 'metric',
    head: common ?? 'Result',
    width: isMixed ? 'var(--result-width)' : 'minmax(160px, 184px)',
    align: 'right',
    plain: isMixed,
    cell,
  }
  return common ? { ...column, sort: sort(`metrics.${common}`) } : column
}

/** logicalDate returns the time for which a scheduled run ran, in the zone of its schedule. */
const logicalDate = (run: Summary) => run.logical_time?.time?.slice(0, 16).replace('T', ' ')

/** repeatsDate reports whether a parameter is only a bound of the run's data interval. */
const repeatsDate = ({ logical_time: at }: Summary, value: unknown) =>
  value !== undefined && [at?.time, at?.interval_start, at?.interval_end].includes(value as string)

/** Details sets a run apart from the others of its workflow: by its failure, or by its logical date and parameters. */
function Details({ run, parameters }: { run: Summary; parameters: [string, unknown][] }) {
  if (run.failure)
    return (
      <span className="runs-failure" title={run.failure}>
        {run.failure}
      </span>
    )
  return [['date', logicalDate(run)] as const, ...parameters.toSorted(([a], [b]) => a.localeCompare(b))].map(
    ([name, value]) =>
      value !== undefined &&
      !repeatsDate(run, value) && (
        <span key={name} className="runs-parameter">
          <span className="faint">{parameterName(name, lastPart(name))}</span> {formatValue(value)}{' '}
        </span>
      ),
  )
}

export interface ColumnOptions {
  rows: readonly (Row | undefined)[]
  distinguishing: readonly string[]
  /** Set if the list mixes workflows: the parameters to show for each run, by its ID. */
  varied?: ReadonlyMap<string | undefined, Record<string, unknown> | undefined>
  extra: readonly string[]
  /** Omits the columns that matter least, to leave space for the curves. */
  isCompact: boolean
  opened: ReadonlySet<string>
  onToggle: (id: string) => void
  /** The current sort field and direction. */
  sorted?: { field: string; by: 'up' | 'down' }
  onSort: (field: string) => void
}

/** columnsOf returns the columns of the run table. */
export function columnsOf({
  rows,
  distinguishing,
  varied,
  extra,
  isCompact,
  opened,
  onToggle,
  sorted,
  onSort,
}: ColumnOptions): Column<Row>[] {
  const loaded = rows.filter((row) => row !== undefined)
  const automatic = [...new Set([...distinguishing, ...loaded.flatMap((row) => row.telling ?? [])])].filter(
    (field) => !loaded.some(({ run }) => repeatsDate(run, run.params?.[splitField(field).name])),
  )
  const fields = varied ? extra : [...automatic, ...extra]
  // On a phone, several parameters need the whole second line, so the result moves to the first.
  const isCrowded = fields.length > 1
  const parametersOf = ({ run, telling }: Row): [string, unknown][] =>
    telling?.map((field) => splitField(field).name).map((name) => [name, run.params?.[name]]) ?? Object.entries(varied?.get(run.id) ?? {})
  const sort = (field: string) => ({ by: sorted?.field === field ? sorted.by : undefined, onSort: () => onSort(field) })
  const field = (name: string): Column<Row> => ({
    key: name,
    head: <span title={name}>{parameterName(splitField(name).name, lastPart(splitField(name).name))}</span>,
    width: 'minmax(56px, 112px)',
    align: 'right',
    narrow: isCrowded ? 2 : undefined,
    cell: ({ run }) => readField(run, name),
    sort: sort(name),
  })
  const result = metricColumn(loaded, varied !== undefined, loaded.length === rows.length, sort)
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
      width: 'minmax(120px, 2fr)',
      cell: ({ run, child }) => (
        <span className="runs-name" data-child={child}>
          <Link href={`/runs/${run.number}`}>
            {[run.workflow, run.name].filter(Boolean).join(' / ')} <span className="faint">{run.number}</span>
          </Link>
          <NotExact cause={run.not_exact} />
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
    varied !== undefined && {
      key: 'details',
      head: 'Details',
      width: 'minmax(140px, 2.2fr)',
      narrow: false,
      cell: (row) => <Details run={row.run} parameters={parametersOf(row)} />,
    },
    !varied &&
      loaded.some(({ run }) => logicalDate(run)) && {
        key: 'date',
        head: 'Logical date',
        width: 'minmax(80px, 124px)',
        cell: ({ run }) => logicalDate(run),
      },
    ...[...new Set(fields)].filter((name) => name !== 'user').map(field),
    result && { ...result, narrow: isCrowded ? 1 : undefined },
    !isCompact && {
      key: 'start',
      head: 'Submitted',
      width: '92px',
      align: 'right',
      plain: true,
      narrow: isCrowded ? false : undefined,
      sort: sort('submitted'),
      cell: ({ run }) => <Time at={run.submitted_at} />,
    },
    {
      key: 'length',
      head: 'Duration',
      width: '68px',
      align: 'right',
      plain: true,
      narrow: isCrowded ? false : undefined,
      sort: sort('duration'),
      cell: ({ run }) => <Duration from={run.started_at} to={run.ended_at} />,
    },
    !isCompact && { key: 'user', head: 'User', width: '56px', narrow: false, cell: ({ run }) => run.user },
  ]
  return all.filter((column) => column !== false)
}
