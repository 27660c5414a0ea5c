import { keepPreviousData, useQuery } from '@tanstack/react-query'
import { useMemo } from 'react'
import { type ApiError, type ApiResponse, get } from '../api'
import { formatNumber, Notice } from '../ui'
import { type CurveAxis, scalesOf } from './axis'
import { Curves, type CurvesProps, type Mark, type Series } from './curves'
import { assignPaints, type Paint } from './paint'
import { useAxisName } from './rounds'
import { Spark } from './spark'
import type { Zoom } from './zoom'

type CurvesQuery = {
  /** Run numbers or ids. */
  runs: readonly string[]
  /** Defaults to all metrics. */
  metrics?: readonly string[]
  /** The workflow step. Defaults to each run's training step. */
  step?: string
  zoom?: Zoom
  /** The smoothing window as a fraction of the longest run, such as 0.02. */
  smoothing?: number
  /** The chart width in pixels, to which the server downsamples. */
  width?: number
}

export type CurveSet = NonNullable<ApiResponse<'/curves'>['runs']>[number]
export type Curve = NonNullable<CurveSet['curves']>[number]

/** The polling interval while a run is active, in milliseconds. */
const pollMs = 2000

/** useCurves fetches the curves of runs and polls while any is active. It keeps the previous data while loading. */
export function useCurves({ runs, metrics, step, zoom, smoothing, width = 800 }: CurvesQuery) {
  const params = {
    runs: [...runs],
    metrics: [...(metrics ?? [])],
    step,
    from: zoom && Math.max(1, Math.floor(zoom[0])),
    to: zoom && Math.ceil(zoom[1]),
    smoothing,
    width,
  }
  return useQuery<ApiResponse<'/curves'>, ApiError>({
    queryKey: ['/curves', params],
    queryFn: ({ signal }) => get('/curves', params, signal),
    enabled: runs.length > 0,
    placeholderData: keepPreviousData,
    refetchInterval: ({ state }) => (state.data?.runs?.some((run) => !run.over) ? pollMs : false),
  })
}

/** seriesOf converts a curve from the API into a chart series. */
export function seriesOf(run: CurveSet, curve: Curve, name: string, paint?: Paint): Series {
  const numbers = (list: readonly unknown[] | undefined) => (list?.length ? (list as number[]) : undefined)
  return {
    key: String(run.number),
    name,
    x: curve.steps ?? [],
    y: numbers(curve.last_values) ?? [],
    low: numbers(curve.lowest),
    high: numbers(curve.highest),
    smooth: numbers(curve.smoothed),
    times: numbers(curve.times),
    paint,
  }
}

/** marksOf returns marks for a run's checkpoints and restarts, and for the curve's non-finite values. */
export function marksOf(run: CurveSet, curve?: Curve): Mark[] {
  const marks: Mark[] = (run.marks ?? []).map((mark) => ({
    at: mark.step ?? 0,
    kind: mark.kind === 'checkpoint' ? 'checkpoint' : 'restart',
    message: mark.message ?? '',
  }))
  for (const at of curve?.not_finite ?? []) marks.push({ at, kind: 'nan', message: `${curve?.metric} is NaN or infinite` })
  return marks
}

export interface RunCurvesProps {
  /** Run numbers or ids. */
  runs: readonly string[]
  /** The metric's name, such as "loss". */
  metric: string
  step?: string
  height?: number
  smoothing?: number
  logarithmic?: boolean
  zoom?: Zoom
  onZoom?: (zoom: Zoom) => void
  /** Set to false if a neighboring chart already has the legend. */
  legend?: boolean
}

export interface MetricCurvesProps extends Omit<CurvesProps, 'title' | 'xName' | 'series'> {
  runs: readonly CurveSet[]
  metric: string
  /** Defaults to the metric's name. */
  title?: string
  /** The numbers of the runs to draw in color; the others are gray. Defaults to all runs. */
  colored?: readonly string[]
  /** Defaults to steps. The other axes cannot be zoomed or clicked. */
  axis?: CurveAxis
}

/** MetricCurves plots one metric from the result of useCurves. It marks the first run's events, besides the given marks. */
export function MetricCurves({ runs, metric, title = metric, colored, marks: given, axis = 'step', ...rest }: MetricCurvesProps) {
  const converted = useMemo(() => (axis === 'step' ? undefined : scalesOf(runs, axis)), [runs, axis])
  const series = useMemo(() => {
    const paints = assignPaints(colored ?? runs.map((run) => String(run.number)))
    return runs.flatMap((run, i) =>
      (run.curves ?? [])
        .filter((curve) => curve.metric === metric && (curve.steps ?? []).length > 0)
        .map((curve) => {
          const [paint, scale] = [paints.get(String(run.number)), converted?.scales[i]]
          const bySteps = seriesOf(run, curve, `run ${run.number}`, paint)
          return { ...bySteps, x: scale ? bySteps.x.map(scale) : bySteps.x, faint: !paint }
        }),
    )
  }, [runs, metric, colored, converted])
  const marks = useMemo(() => {
    const run = runs[0]
    const curve = run?.curves?.find((item) => item.metric === metric)
    const all = [...(given ?? []), ...(run ? marksOf(run, curve) : [])]
    return all.map((mark) => ({ ...mark, at: converted?.scales[0]?.(mark.at) ?? mark.at }))
  }, [runs, metric, given, converted])
  const range = useMemo(() => rangeOf(runs), [runs])
  const stepName = useAxisName(runs)
  const restarts = marks.some((mark) => mark.kind === 'restart') && 'dashed: where the run was interrupted and resumed'
  const shared = { title, series, marks, note: [describeBest(runs, metric, stepName), restarts].filter(Boolean).join('; ') }
  if (!converted) return <Curves {...shared} xName={stepName} range={range} {...rest} />
  return <Curves {...shared} {...rest} x="value" xName={converted.name} zoom={undefined} onZoom={undefined} onSelect={undefined} />
}

/** describeBest returns the best logged value of a score among the runs, and where it occurred. */
function describeBest(runs: readonly CurveSet[], metric: string, stepName: string): string | undefined {
  let best: { value: number; text: string } | undefined
  for (const run of runs) {
    const curve = run.curves?.find((item) => item.metric === metric && item.score)
    const sign = curve?.lower_is_better ? 1 : -1
    const extremes = curve?.lower_is_better ? curve.lowest : curve?.highest
    const values = (extremes?.length ? extremes : (curve?.last_values ?? [])).map(Number)
    if (values.length === 0) continue
    const i = values.reduce((found, value, at) => (sign * value < sign * (values[found] as number) ? at : found), 0)
    const value = values[i] as number
    if (best && sign * value >= sign * best.value) continue
    // A point of a downsampled curve stands for several steps.
    const position = `${(curve?.part ?? 1) > 1 ? 'near' : 'at'} ${stepName} ${curve?.steps?.[i]?.toLocaleString('en-US')}`
    best = { value, text: `best ${formatNumber(value)} ${position}${runs.length > 1 ? ` of run ${run.number}` : ''}` }
  }
  return best?.text
}

/** rangeOf returns the range of training steps that the runs have logged, so that all their charts share an x axis. */
function rangeOf(runs: readonly CurveSet[]): [number, number] | undefined {
  const logged = runs.filter((run) => run.last)
  return logged.length > 0 ? [Math.min(...logged.map((run) => run.first ?? 0)), Math.max(...logged.map((run) => run.last ?? 0))] : undefined
}

const none: CurveSet[] = []

/** RunCurves fetches and plots one metric of the given runs. */
export function RunCurves({ runs, metric, step, smoothing = 0.01, zoom, ...rest }: RunCurvesProps) {
  const { data, error } = useCurves({ runs, metrics: [metric], step, zoom, smoothing })
  if (error && !data) return <Notice kind="error">{error.message}</Notice>
  return <MetricCurves runs={data?.runs ?? none} metric={metric} zoom={zoom} {...rest} />
}

/** RunSpark fetches one metric of a run and draws it as a sparkline. */
export function RunSpark({ run, metric, width = 96, height }: { run: string; metric: string; width?: number; height?: number }) {
  const { data } = useCurves({ runs: [run], metrics: [metric], width })
  const curve = data?.runs?.[0]?.curves?.[0]
  return <Spark name={metric} values={(curve?.last_values ?? []) as number[]} width={width} height={height} />
}
