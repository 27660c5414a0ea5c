// The Logs tab of a run: the merged output of all its processes, with search and a process filter.
import { useCallback, useEffect, useMemo, useRef, useState, useSyncExternalStore } from 'react'
import { useGet } from '../../../api'
import { Button, Empty, formatNumber, Notice, Skeleton, useParameter, useShortcuts } from '../../../ui'
import { LogLine, letterOf } from './line'
import { Scroller, type ScrollerHandle } from './scroller'
import { useLines } from './selection'
import { LogStore, type Process } from './store'
import './log.css'

/** The number of process filter buttons. Other processes can be selected by the letter on their lines. */
const maxProcessButtons = 12

export interface LogProps {
  run: string
  /** The step to show, or '' for all steps. */
  step: string
  active: boolean
  /** If true, the log opens at the first error. */
  failed: boolean
  /** Changes whenever the run ends or is retried, which restarts polling. */
  period: string
}

export function Log({ run, step, active, failed, period }: LogProps) {
  const [task, setTask] = useParameter('process')
  const store = useMemo(() => new LogStore({ run, step: step || undefined, task_id: task || undefined }), [run, step, task])
  useSyncExternalStore(active ? store.subscribe : idle, store.snapshot)
  // biome-ignore lint/correctness/useExhaustiveDependencies: a new period can add lines
  useEffect(store.resume, [store, period])
  const scroller = useRef<ScrollerHandle>(null)
  const [lines, selectLines] = useLines()
  const [end, setEnd] = useState({ at: true, total: 0 })
  const opened = useRef<{ store: LogStore; step: string }>(undefined)
  const view = useRef({ from: 1, line: 0, atEnd: true })

  const onView = useCallback(
    (from: number, to: number, atEnd: boolean) => {
      if (opened.current?.store === store) view.current = { from, line: store.at(from)?.number || view.current.line, atEnd }
      store.show(from, to)
      setEnd((before) => (atEnd ? (before.at ? before : { at: true, total: 0 }) : before.at ? { at: false, total: store.total } : before))
    },
    [store],
  )

  // Choose the initial position, in order of preference: the line in the URL, the position before the process filter
  // changed, the first error of a failed run, the end.
  const linkedLine = lines?.[0]
  const scrolledTo = useRef<number>(undefined)
  useEffect(() => {
    if (!active || !store.loaded) return
    const before = opened.current
    const fresh = before?.store !== store
    opened.current = { store, step }
    const find = (line: number) => store.find(line).then((position) => position && scroller.current?.jump(position))
    if (linkedLine && (fresh || scrolledTo.current !== linkedLine)) void find(linkedLine)
    else if (fresh && before?.step === step && !view.current.atEnd) void find(view.current.line)
    else if (fresh && failed && store.firstError) scroller.current?.jump(store.firstError)
    scrolledTo.current = linkedLine
  })

  const search = useSearch({ run, step, task, total: store.total, over: store.over })
  const goToMatch = useCallback(
    (by: 1 | -1) => {
      const position = search.move(by, view.current.from)
      if (position) scroller.current?.jump(position)
    },
    [search],
  )
  const field = useRef<HTMLInputElement>(null)
  useShortcuts(
    active
      ? {
          '/': { description: 'Search logs', run: () => field.current?.focus() },
          n: { description: 'Next match', run: () => goToMatch(1) },
          N: { description: 'Previous match', run: () => goToMatch(-1) },
          G: { description: 'Jump to the last log line', run: () => scroller.current?.toEnd() },
          g: { description: 'Jump to the first log line', run: () => scroller.current?.jump(1) },
        }
      : {},
  )

  const pick = useCallback(
    (line: number, range: boolean) => {
      const next = range && lines ? ([Math.min(lines[0], line), Math.max(lines[1], line)] as const) : ([line, line] as const)
      scrolledTo.current = next[0]
      selectLines(lines?.[0] === next[0] && lines[1] === next[1] ? undefined : next)
    },
    [lines, selectLines],
  )
  const alone = useCallback((id: string) => setTask(id === task ? '' : id), [task, setTask])

  const processes = store.processes
  const lettered = processes.length > 1 && !task
  const fresh = end.at ? 0 : store.total - end.total
  return (
    <div className="log">
      <div className="log-bar">
        <form
          role="search"
          onSubmit={(event) => {
            event.preventDefault()
            goToMatch(1)
          }}
        >
          <input
            ref={field}
            type="search"
            placeholder="Search logs"
            aria-label="Search logs"
            value={search.text}
            onChange={(event) => search.setText(event.target.value)}
            onKeyDown={(event) => {
              if (event.key !== 'Escape') return
              search.setText('')
              event.currentTarget.blur()
            }}
          />
          {search.text && (
            <>
              <span className="faint" role="status">
                {search.state}
              </span>
              <Button kind="quiet" onClick={() => goToMatch(-1)} title="Previous match (N)" disabled={!search.total}>
                ↑
              </Button>
              <Button kind="quiet" onClick={() => goToMatch(1)} title="Next match (n)" disabled={!search.total}>
                ↓
              </Button>
            </>
          )}
        </form>
        {processes.length > 1 && (
          <div className="log-processes">
            {processes.slice(0, maxProcessButtons).map((process, i) => (
              <button
                key={process.task_id}
                type="button"
                aria-pressed={task === process.task_id}
                title={`${formatNumber(process.lines ?? 0)} lines`}
                onClick={() => alone(process.task_id ?? '')}
              >
                <span className="log-letter" data-process={i % 8}>
                  {letterOf(i)}
                </span>
                {processLabel(process, !step)}
              </button>
            ))}
            {processes.length > maxProcessButtons && (
              <span className="faint">and {processes.length - maxProcessButtons} more (click the letter on a log line to filter)</span>
            )}
          </div>
        )}
      </div>
      {store.problem && <Notice kind="error">{store.problem}</Notice>}
      {!store.loaded ? (
        <Skeleton rows={8} />
      ) : store.total === 0 ? (
        !store.problem && (
          <Empty>{store.over ? 'No logs. Either nothing was logged, or the logs are past their retention period.' : 'No logs yet.'}</Empty>
        )
      ) : (
        <div className="log-frame">
          <Scroller
            key={`${step} ${task}`}
            ref={scroller}
            name="Logs"
            total={store.total}
            onView={onView}
            line={(position) => {
              const line = store.at(position)
              const number = line?.number ?? 0
              return (
                <LogLine
                  key={position}
                  line={line}
                  before={store.at(position - 1)?.time}
                  lettered={lettered}
                  selected={Boolean(lines && number >= lines[0] && number <= lines[1])}
                  isRootCause={failed && position === store.firstError}
                  hit={position === search.current}
                  search={search.found}
                  onNumber={pick}
                  onProcess={alone}
                />
              )
            }}
          />
          {!end.at && !store.over && (
            <Button kind="full" onClick={() => scroller.current?.toEnd()}>
              {fresh > 0 ? `↓ ${formatNumber(fresh)} new ${fresh === 1 ? 'line' : 'lines'}` : '↓ Follow'}
            </Button>
          )}
        </div>
      )}
    </div>
  )
}

/** processLabel returns a process's display name. The only process of a command is named after its step. */
function processLabel(process: Process, withStep: boolean): string {
  const alone = process.name === 'command 0'
  const words = [process.run ? `run ${process.run}` : '', withStep || alone ? process.step : '', alone ? '' : process.name]
  return words.filter(Boolean).join(' ') + ((process.attempt ?? 1) > 1 ? `, attempt ${process.attempt}` : '')
}

const idle = () => () => {}

/** The debounce delay of the search field, in milliseconds. */
const debounceMs = 200

/** useSearch runs a server-side search and steps through the matches. */
function useSearch(log: { run: string; step: string; task: string; total: number; over: boolean }) {
  const [debounced, setDebounced] = useParameter('search')
  const [text, setText] = useState(debounced)
  useEffect(() => {
    const timer = setTimeout(() => setDebounced(text.trim()), debounceMs)
    return () => clearTimeout(timer)
  }, [text, setDebounced])
  const query = useGet(
    '/runs/{run}/log/search',
    { run: log.run, step: log.step || undefined, task_id: log.task || undefined, text: debounced },
    { enabled: debounced !== '' },
  )
  const [current, setCurrent] = useState(0)
  const positions = query.data?.positions ?? []
  const total = debounced ? (query.data?.total ?? 0) : 0
  const index = positions.indexOf(current)
  const state = query.isPending
    ? 'Searching…'
    : query.error
      ? query.error.message
      : total === 0
        ? 'No matches'
        : `${index >= 0 ? `${formatNumber(index + 1)} of ` : ''}${formatNumber(total)} matching ${total === 1 ? 'line' : 'lines'}`
  const move = (by: 1 | -1, from: number) => {
    if (positions.length === 0) return 0
    let next =
      index >= 0 ? index + by : by > 0 ? positions.findIndex((position) => position >= from) : positions.findLastIndex((p) => p < from)
    if (next < 0 || next >= positions.length) next = by > 0 ? 0 : positions.length - 1 // wrap around
    const position = positions[next] ?? 0
    setCurrent(position)
    return position
  }
  return { text, setText, found: total ? debounced : '', total, current: total ? current : 0, state, move }
}
