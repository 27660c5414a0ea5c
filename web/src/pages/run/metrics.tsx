// The Metrics tab of a run: large charts for the loss and the score, small ones for the rest, and other runs overlaid.
import { type FormEvent, useMemo, useState } from 'react'
import { Link } from 'wouter'
import { useGet } from '../../api'
import { AxisChooser, assignPaints, type CurveSet, ExportCurves, MetricCurves, Swatch, useCurveAxis, useCurves, useZoom } from '../../chart'
import { Button, Command, Empty, Figure, Notice, Skeleton, useParameter } from '../../ui'
import { canRewind } from './fork'
import { SelectedStep, spikesOf, useRewindMarks } from './rewind'
import type { Run } from './types'
import './metrics.css'

/** The number of large charts. */
const largeCharts = 2

export interface MetricsProps {
  details: Run
  step: string
  /** Whether the metrics come from the train operator. */
  builtIn: boolean
  /** Renders nothing if there are no metrics, because the tab has other content. */
  optional: boolean
}

export function Metrics({ details, step, builtIn, optional }: MetricsProps) {
  const run = String(details.number)
  const [zoom, setZoom] = useZoom()
  const [overlayText, setOverlay] = useParameter('with', String(details.fork?.number ?? ''))
  const [atText, setAt] = useParameter('at')
  // Smoothing would spread a spike over its neighbors, and separate a fork from its parent too early.
  const needsExactSteps = details.fork || details.steps?.some((item) => spikesOf(details, item).length > 0)
  const [smoothing, setSmoothing] = useParameter('smoothing', needsExactSteps ? '0' : '1')
  const [axis, setAxis] = useParameter('axis')
  const [search, setSearch] = useParameter('metric')
  const overlaid = useMemo(() => overlayText.split(',').filter(Boolean), [overlayText])
  const { data, error, isPlaceholderData } = useCurves({
    runs: [run, ...overlaid],
    step,
    zoom,
    smoothing: Number(smoothing) / 100 || undefined,
  })
  const [xAxis] = useCurveAxis(data?.runs ?? [])
  const before = useGet('/runs/{run}/cause', { run }).data?.compared_with
  const plotted = details.steps?.find((item) => item.name === data?.runs?.[0]?.step)
  const job = plotted && canRewind(details, plotted) ? plotted : undefined
  const at = job && /^[1-9]\d{0,14}$/.test(atText) ? Number(atText) : undefined
  const marks = useRewindMarks(details, plotted, overlaid, at)

  if (!data) return error ? <Notice kind="error">{error.message}</Notice> : <Skeleton rows={8} />
  const found = data.runs ?? []
  const [own] = found
  const names = namesOf(found)
  if (optional && names.length === 0) return null
  if (own?.problem && names.length === 0) return <Empty command={own.over ? undefined : `weir run metrics ${run} -f`}>{own.problem}.</Empty>
  // The train operator logs its learning rate as "rate".
  const titleOf = (name: string) => (builtIn && name === 'rate' ? 'learning_rate' : name)
  const words = search.toLowerCase().split(/\s+/)
  const visible = names.filter((name) => words.every((word) => titleOf(name).toLowerCase().includes(word)))
  // A metric with a single value is shown as a number instead of a chart.
  const scalars = visible.filter((name) => found.every((run) => !run.problem && run.over && valuesOf(run, name).length < 2))
  const drawn = visible.filter((name) => !scalars.includes(name))
  // Only the loss and the scores get large charts.
  const top = drawn
    .filter((name) => found.some((run) => run.curves?.some((curve) => curve.metric === name && curve.score)))
    .slice(0, largeCharts)
  const rest = drawn.filter((name) => !top.includes(name))
  const select = (step?: number) => setAt(String(step ?? ''))
  const chart = { axis: xAxis, zoom, onZoom: setZoom, logarithmic: axis === 'log', marks, onSelect: job && select }
  return (
    <div className="metrics" aria-busy={isPlaceholderData}>
      <div className="chart-tools">
        <input
          type="search"
          placeholder="Search metrics"
          aria-label="Search metrics"
          value={search}
          onChange={(event) => setSearch(event.target.value)}
        />
        <AxisChooser runs={found} />
        <label>
          Smoothing
          <select value={smoothing} onChange={(event) => setSmoothing(event.target.value)}>
            <option value="0">Off</option>
            <option value="0.3">Low</option>
            <option value="1">Medium</option>
            <option value="5">High</option>
          </select>
        </label>
        <label>
          <input type="checkbox" checked={axis === 'log'} onChange={(event) => setAxis(event.target.checked ? 'log' : '')} /> Log scale
        </label>
        {zoom && (
          <Button kind="quiet" onClick={() => setZoom(undefined)} title="You can also double-click a chart">
            Reset zoom
          </Button>
        )}
        <ExportCurves runs={found} />
      </div>
      <OverlayRuns runs={found} before={before} onChange={(runs) => setOverlay(runs.join(','))} />
      {visible.length === 0 && (
        <Empty>
          No metrics match “{search}”. Available metrics: {names.map(titleOf).join(', ')}.
        </Empty>
      )}
      {scalars.length > 0 && (
        <dl className="metrics-scalars">
          {scalars.map((name) => (
            <div key={name}>
              <dt title={name}>{titleOf(name)}</dt>
              {found.map((run, i) => {
                const [value] = valuesOf(run, name)
                // biome-ignore lint/suspicious/noArrayIndexKey: the order of the runs is stable
                return <dd key={i}>{value === undefined ? <span className="faint">–</span> : <Figure value={value} />}</dd>
              })}
            </div>
          ))}
        </dl>
      )}
      <div className="metrics-large">
        {top.map((name) => (
          <MetricCurves key={name} runs={found} metric={name} title={titleOf(name)} height={260} {...chart} />
        ))}
      </div>
      {job && <SelectedStep run={details} job={job} at={at} onSelect={select} />}
      <div className="metrics-small">
        {rest.map((name) => (
          <MetricCurves key={name} runs={found} metric={name} title={titleOf(name)} height={140} legend={found.length === 1} {...chart} />
        ))}
      </div>
      <Command
        line={['weir run metrics', run, step && `--step ${step}`, search && visible[0] && `--metric ${visible[0]}`]
          .filter(Boolean)
          .join(' ')}
      />
    </div>
  )
}

/** valuesOf returns a metric's downsampled values. */
function valuesOf(run: CurveSet, metric: string): number[] {
  return (run.curves?.find((curve) => curve.metric === metric)?.last_values ?? []).map(Number)
}

/** namesOf returns the metric names of all runs, in order of first appearance. */
function namesOf(runs: readonly CurveSet[]): string[] {
  return [...new Set(runs.flatMap((run) => (run.curves ?? []).map((curve) => curve.metric ?? '')))]
}

/** OverlayRuns lists the plotted runs and lets the user add or remove runs. */
function OverlayRuns({ runs, before, onChange }: { runs: readonly CurveSet[]; before?: number; onChange: (others: string[]) => void }) {
  const [typed, setTyped] = useState('')
  const keys = runs.map((run, i) => String(run.number || `?${i}`))
  const paints = assignPaints(keys)
  const others = keys.slice(1)
  const add = (event: FormEvent) => {
    event.preventDefault()
    const more = typed.split(/[\s,]+/).filter((name) => name && !keys.includes(name))
    if (more.length) onChange([...others, ...more])
    setTyped('')
  }
  return (
    <div className="chart-tools metrics-overlay">
      {runs.length > 1 &&
        runs.map((run, i) => {
          const paint = paints.get(keys[i] ?? '')
          return (
            <span key={keys[i]}>
              {paint && <Swatch paint={paint} />}{' '}
              {i > 0 && run.number ? (
                <Link href={`/runs/${run.number}?tab=metrics&with=${keys[0]}`}>run {run.number}</Link>
              ) : (
                `run ${run.number || '?'}`
              )}
              {run.problem && <span className="faint"> {run.problem}</span>}
              {i > 0 && (
                <button
                  type="button"
                  aria-label={`Remove run ${run.number} from the charts`}
                  onClick={() => onChange(others.filter((key) => key !== keys[i]))}
                >
                  ✕
                </button>
              )}
            </span>
          )
        })}
      {before !== undefined && before > 0 && !keys.includes(String(before)) && (
        <Button kind="quiet" onClick={() => onChange([...others, String(before)])}>
          + Previous run ({before})
        </Button>
      )}
      <form onSubmit={add}>
        <input
          placeholder="+ Run number"
          aria-label="Number of a run to add to the charts"
          value={typed}
          onChange={(event) => setTyped(event.target.value)}
          size={12}
        />
      </form>
      {runs.length > 1 && (
        <Button kind="quiet" href={`/compare?runs=${keys.join(',')}`}>
          Compare
        </Button>
      )}
    </div>
  )
}
