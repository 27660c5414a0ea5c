import { useQueries, useQueryClient } from '@tanstack/react-query'
import { lazy, type ReactNode, Suspense, useCallback, useLayoutEffect, useMemo, useRef, useState } from 'react'
import { useLocation } from 'wouter'
import { get, prefetch, usePost } from '../../api'
import { Button, Command, Empty, ExportCSV, Notice, Page, QueryView, Table, useParameter, useShortcuts } from '../../ui'
import { ColumnChooser } from './columnchooser'
import { columnsOf, lastPart } from './columns'
import { tableOfRuns } from './export'
import { withoutPushes } from './filters'
import { type Row, useRuns } from './list'
import { Search, useParsedFilter } from './search'
import { useVariedParameters, Workflows, workflowsOf } from './workflows'
import './runs.css'

const Selection = lazy(() => import('./selection'))

/** The windows in which the curves are beside the table. runs.css repeats it. */
const sideBySide = '(min-width: 1200px)'

const listOf = (text: string) => (text ? text.split(',') : [])

/** Up to this many listed runs of one workflow can be compared without a selection. It is the size of a page. */
const maxComparedAtOnce = 100

/**
 * SelectionPanel appears beside the table, or above it in a narrow window. There it scrolls the page on mount, as far as possible,
 * to keep the row that was just selected under the pointer.
 */
function SelectionPanel({ children }: { children: ReactNode }) {
  const element = useRef<HTMLElement>(null)
  useLayoutEffect(() => {
    if (matchMedia(sideBySide).matches) return
    const height = element.current?.offsetHeight ?? 0
    const row = document.activeElement?.closest('[role="row"]')?.getBoundingClientRect()
    if (row) scrollBy(0, Math.max(0, Math.min(height, row.top - height - row.height)))
  }, [])
  return (
    <section className="runs-selection" aria-label="Selected runs" ref={element}>
      {children}
    </section>
  )
}

/** NoMatches is the empty state of a filter. It offers to remove the condition that excludes the most runs. */
function NoMatches({ parts, onChange }: { parts: { text?: string; without?: string }[]; onChange: (filter: string) => void }) {
  const totals = useQueries({
    queries: parts.map(({ without = '' }) => ({
      queryKey: ['/runs', { filter: without, count: true }],
      queryFn: () => get('/runs', { summaries: true, limit: 1, filter: without, telling: 1 }),
    })),
    combine: (results) => results.map(({ data }) => data?.total ?? 0),
  })
  const max = Math.max(...totals)
  const narrowest = parts[totals.indexOf(max)]
  return (
    <Empty>
      No runs match this filter.{' '}
      {max > 0 && narrowest && (
        <Button
          onClick={() => onChange(narrowest.without ?? '')}
        >{`Remove ${narrowest.text} (${max.toLocaleString('en-US')} ${max === 1 ? 'run' : 'runs'})`}</Button>
      )}
    </Empty>
  )
}

export default function Runs() {
  const client = useQueryClient()
  const [, navigate] = useLocation()
  const input = useRef<HTMLInputElement>(null)
  const [filter, setFilter] = useParameter('q')
  const [columnsText, setColumns] = useParameter('columns')
  const [selectedText, setSelected] = useParameter('chosen')
  const [current, setCurrent] = useState<Row>()
  const extra = useMemo(() => listOf(columnsText), [columnsText])
  const selected = useMemo(() => new Set(listOf(selectedText)), [selectedText])
  const list = useRuns(withoutPushes(filter), extra)
  const workflows = workflowsOf(list.rows)
  const isMixed = workflows.size > 1
  const varied = useVariedParameters(isMixed ? workflows : new Map())
  const { data: parsed } = useParsedFilter(filter)
  const parts = filter ? (parsed?.parts ?? []) : []
  const retry = usePost('/runs/{run}/retry')

  const order = parts.find(({ text }) => text?.startsWith('order by '))
  const [, sortedField = '', descending] = /^order by (\S+)( desc)?/.exec(order?.text ?? '') ?? []
  const sorted = sortedField ? { field: sortedField, by: descending ? ('down' as const) : ('up' as const) } : undefined
  const onSort = (field: string) => {
    const rest = order ? (order.without ?? '') : filter
    const isLoss = list.rows.some((row) => row?.run.main_metric_lower && field === `metrics.${lastPart(row.run.main_metric ?? '')}`)
    const [first, second] = isLoss ? (['up', 'down'] as const) : (['down', 'up'] as const) // The best run comes first.
    const by = sorted?.field !== field ? first : sorted.by === first ? second : undefined
    const next = by ? `order by ${field}${by === 'down' ? ' desc' : ''}` : ''
    setFilter(`${rest} ${next}`.trim())
  }
  const compare = () => navigate(`/compare?runs=${[...selected].join(',')}`)
  const select = useCallback((next: Set<string>) => setSelected([...next].join(',')), [setSelected])

  useShortcuts({
    '/': { description: 'Filter runs', run: () => input.current?.focus() },
    ...(selected.size > 1 ? { c: { description: 'Compare selected runs', run: compare } } : {}),
    ...(current
      ? {
          l: { description: 'Open the logs of the highlighted run', run: () => navigate(`/runs/${current.run.number}?tab=log`) },
          r: { description: 'Retry the highlighted run', run: () => retry.mutate({ parameters: { run: String(current.run.number) } }) },
        }
      : {}),
  })

  const columns = columnsOf({
    rows: list.rows,
    distinguishing: list.telling,
    varied: isMixed ? varied : undefined,
    extra,
    isCompact: selected.size > 0,
    opened: list.opened,
    onToggle: list.toggle,
    sorted,
    onSort,
  })
  const isEmpty = list.data && list.total === 0
  return (
    <Page
      title="Runs"
      head={<>Runs {list.data && <span className="runs-total">{list.total.toLocaleString('en-US')}</span>}</>}
      actions={
        <>
          {selected.size === 0 && !isMixed && list.total > 1 && list.total <= maxComparedAtOnce && (
            <Button href={`/compare?runs=${list.rows.flatMap((row) => (row && !row.child ? row.run.number : [])).join(',')}`}>
              Rank all {list.total}
            </Button>
          )}
          {list.total > 0 && (
            <ExportCSV
              label="Export CSV"
              file="runs.csv"
              title="weir run ls --limit 0 -o csv"
              rows={() => tableOfRuns(withoutPushes(filter))}
            />
          )}
          <ColumnChooser columns={extra} onChange={(columns) => setColumns(columns.join(','))} />
        </>
      }
    >
      <Search value={filter} onChange={setFilter} input={input} />
      <Workflows filter={order?.without ?? filter} listed={[...workflows.keys()]} onChange={setFilter} />
      {parts.length > 1 && (
        <p className="runs-parts">
          {parts.map(({ text, without = '' }) => (
            <button key={text} type="button" title="Remove this condition" onClick={() => setFilter(without)}>
              <code>{text}</code> ✕
            </button>
          ))}
        </p>
      )}
      <div className="runs-body">
        {selected.size > 0 && (
          <SelectionPanel>
            <Suspense>
              <Selection runs={[...selected]} rows={list.rows} onCompare={compare} onClear={() => setSelected('')} />
            </Suspense>
          </SelectionPanel>
        )}
        <div>
          {retry.error && <Notice kind="error">{retry.error.message}</Notice>}
          <QueryView query={list}>
            {() =>
              isEmpty && parts.length === 0 ? (
                <Empty>
                  No workflow has run yet. To start one, submit a workflow: <Command line="weir submit FILE" />
                </Empty>
              ) : isEmpty ? (
                <NoMatches parts={parts} onChange={setFilter} />
              ) : (
                <>
                  {list.data?.hint && <p className="faint">{list.data.hint}</p>}
                  <div className="runs-new" aria-live="polite">
                    {list.later > 0 && (
                      <Button onClick={list.letIn}>
                        {list.later === 1 ? 'Show 1 new run' : `Show ${list.later.toLocaleString('en-US')} new runs`}
                      </Button>
                    )}
                  </div>
                  <Table
                    name="Runs"
                    rows={list.rows}
                    rowKey={({ run }) => String(run.number)}
                    href={({ run }) => `/runs/${run.number}`}
                    columns={columns}
                    selected={selected}
                    onSelect={select}
                    onShow={list.show}
                    onCurrent={setCurrent}
                    onHover={({ run }) => void prefetch(client, '/runs/{run}', { run: String(run.number) })}
                  />
                </>
              )
            }
          </QueryView>
        </div>
      </div>
    </Page>
  )
}
