import { type KeyboardEvent, useEffect, useId, useMemo, useRef } from 'react'
import uPlot from 'uplot'
import 'uplot/dist/uPlot.min.css'
import './chart.css'
import { formatTime } from '../ui'
import { resolveColor, useTheme } from './colors'
import { drawMarks, drawOutliers, drawSeries, type PlotArea } from './draw'
import { assignPaints, Swatch } from './paint'
import { formatTick } from './scales'
import { formatValue, formatX, type Mark, nearest, rangeOfX, rangeOfY, type Series, type XAxis } from './series'
import { Summary } from './summary'
import type { Zoom } from './zoom'

export type { Mark, Series }

export interface CurvesProps {
  /** The name of the plotted quantity, such as "loss". */
  title: string
  series: readonly Series[]
  marks?: readonly Mark[]
  /** The kind of values on the x axis. Defaults to step. */
  x?: XAxis['kind']
  /** The word for the values on the x axis. Defaults to "step"; any other is shown below the axis. */
  xName?: string
  /** Shown after the title, such as "ms". */
  unit?: string
  /** A remark below the chart, such as its best value. */
  note?: string
  height?: number
  logarithmic?: boolean
  /** Whether the y axis includes 0. */
  zero?: boolean
  /** Whether the y axis includes rare spikes, as it must for traffic. */
  peaks?: boolean
  /** The bounds of the x axis. Defaults to the extent of the series. */
  range?: readonly [number, number]
  /** The bounds of the y axis. Defaults to the extent of the visible values. */
  yRange?: readonly [number, number]
  /** The visible part of the x axis (see useZoom). Defaults to the whole range. */
  zoom?: Zoom
  onZoom?: (zoom: Zoom) => void
  /** Receives the training step that the user clicks, or selects with Enter. */
  onSelect?: (step: number) => void
  /** Charts in the same group share a crosshair. */
  group?: string
  /** Set to false if a neighboring chart already has the legend. */
  legend?: boolean
  /** The key of a series to highlight, for example because its row in a table is hovered. */
  hovered?: string
}

/** The series beyond this limit are only named on hover. */
const maxLegendEntries = 12

/** View is the data and the axis ranges that the chart currently draws. */
interface View {
  series: readonly Series[]
  marks: readonly Mark[]
  x: [number, number]
  y: [number, number]
  hovered?: string
}

/** A pointer that moves this many pixels drags instead of clicking. */
const dragPixels = 4
/** A click within this many pixels of a spike or a NaN selects its step. */
const snapPixels = 8
/** In a zoomed chart, a click waits this long, because it may start the double click that resets the zoom. */
const doubleClickMs = 300

const font = '12px "Inter Variable", system-ui, sans-serif'

/** Curves is a line chart over training steps, time or any value. Dragging zooms in, and a double click resets the zoom. */
export function Curves(props: CurvesProps) {
  const { title, unit, height = 240, logarithmic = false, zero = false, zoom, x = 'step', group = 'page', legend = true } = props
  const { xName = 'step' } = props
  const xAxis = useMemo(() => ({ kind: x, name: xName }), [x, xName])
  const theme = useTheme()
  const name = useId()
  const host = useRef<HTMLDivElement>(null)
  const plot = useRef<uPlot>(undefined)
  const head = useRef<HTMLElement>(null)
  const latest = useRef(props)
  latest.current = props

  const view = useMemo<View>(() => {
    const paints = assignPaints(props.series.filter((s) => !s.paint && !s.faint).map((s) => s.key))
    const series = props.series.map((s) => (s.paint || s.faint ? s : { ...s, paint: paints.get(s.key) }))
    const bounds = zoom ?? props.range ?? rangeOfX(series)
    const range: [number, number] = bounds[0] < bounds[1] ? [bounds[0], bounds[1]] : [bounds[0] - 1, bounds[0] + 1]
    const y: [number, number] = props.yRange ? [...props.yRange] : rangeOfY(series, range[0], range[1], logarithmic, props.peaks)
    if (zero && !logarithmic) y[0] = Math.min(0, y[0])
    return { series, marks: props.marks ?? [], x: range, y }
  }, [props.series, props.marks, props.range, props.yRange, props.peaks, zoom, logarithmic, zero])
  const drawn = useRef(view)

  useEffect(() => {
    const element = host.current
    if (!element) return
    const onCursor = (u: uPlot) => updateLegend(u, drawn.current, head.current, element, xAxis)
    const axis = { font, stroke: () => resolveColor('var(--faint)'), ticks: { show: false } }
    const grid = { stroke: () => resolveColor('var(--line)'), width: 1 }
    const u = new uPlot(
      {
        width: element.clientWidth || 300,
        height,
        ms: 1,
        padding: [8, 20, 0, 0],
        legend: { show: false },
        scales: {
          x: { time: x === 'time', range: () => drawn.current.x },
          y: { distr: logarithmic ? 3 : 1, range: () => drawn.current.y },
        },
        series: [{}, { paths: () => null, points: { show: false } }],
        axes: [
          {
            ...axis,
            grid: { show: false },
            size: 28,
            ...(xAxis.name !== 'step' && { label: xAxis.name, labelFont: font, labelSize: 16 }),
            ...(x === 'value' && {
              space: 64,
              values: (_, at, _axis, _space, step) => at.map((v) => (v === null ? '' : formatTick(v, step))),
            }),
            ...(x === 'step' && { incrs: stepIncrements, values: (_, at) => at.map((v) => v?.toLocaleString('en-US') ?? '') }),
            ...(x === 'time' && {
              space: 90,
              values: (_, at, _axis, _space, step) =>
                at.map((v) => (v === null ? '' : step < 60_000 ? formatX(xAxis, v) : formatTime(new Date(v).toISOString()))),
            }),
          },
          {
            ...axis,
            grid,
            size: (_, values) => Math.max(36, 14 + 7 * Math.max(0, ...(values ?? []).map((v) => String(v).length))),
            values: logarithmic
              ? (_, at) => at.map((v) => (v === null ? '' : Number(v.toPrecision(3)).toString()))
              : (_, at, _axis, _space, step) => at.map((v) => (v === null ? '' : formatTick(v, step))),
          },
        ],
        cursor: {
          y: false,
          points: { show: false },
          drag: { x: true, y: false, setScale: false, dist: dragPixels, click: () => {} }, // By default, any movement cancels a click.
          sync: { key: `${group}/${x}`, setSeries: false, scales: ['x', null] },
          bind: {
            dblclick: () => () => {
              latest.current.onZoom?.(undefined)
              return null
            },
          },
        },
        hooks: {
          draw: [(u) => draw(u, drawn.current)],
          setCursor: [onCursor],
          setSelect: [
            (u) => {
              const { left, width } = u.select
              if (width < dragPixels) return
              const from = u.posToVal(left, 'x')
              const to = u.posToVal(left + width, 'x')
              u.setSelect({ left: 0, top: 0, width: 0, height: 0 }, false)
              latest.current.onZoom?.([from, to])
            },
          ],
        },
      },
      boundsData(drawn.current),
      element,
    )
    plot.current = u
    let pressedAt = 0
    let pendingClick: ReturnType<typeof setTimeout> | undefined
    u.over.addEventListener('mousedown', (event) => {
      pressedAt = event.clientX
      clearTimeout(pendingClick)
    })
    u.over.addEventListener('click', (event) => {
      if (event.detail > 1 || Math.abs(event.clientX - pressedAt) >= dragPixels) return
      const step = stepAt(u, drawn.current, event.clientX - u.over.getBoundingClientRect().left)
      pendingClick = setTimeout(() => latest.current.onSelect?.(step), latest.current.zoom ? doubleClickMs : 0)
    })
    const observer = new ResizeObserver(() => {
      if (element.clientWidth && element.clientWidth !== u.width) u.setSize({ width: element.clientWidth, height })
    })
    observer.observe(element)
    return () => {
      clearTimeout(pendingClick)
      observer.disconnect()
      u.destroy()
      plot.current = undefined
    }
  }, [x, xAxis, logarithmic, height, group])

  const { hovered } = props
  useEffect(() => {
    if (drawn.current.hovered === hovered) return
    drawn.current.hovered = hovered
    plot.current?.redraw(false, false)
  }, [hovered])

  // biome-ignore lint/correctness/useExhaustiveDependencies: a theme change needs a redraw
  useEffect(() => {
    drawn.current = { ...view, hovered: drawn.current.hovered }
    const u = plot.current
    if (!u || !host.current) return
    u.setData(boundsData(view))
    updateLegend(u, drawn.current, head.current, host.current, xAxis)
  }, [view, theme, xAxis])

  const onKeyDown = (event: KeyboardEvent) => {
    const u = plot.current
    if (!u || event.metaKey || event.ctrlKey || event.altKey) return
    const width = u.over.clientWidth
    const at = (u.cursor.left ?? -1) < 0 ? width / 2 : (u.cursor.left as number)
    const [from, to] = drawn.current.x
    const middle = u.posToVal(at, 'x')
    const zoomBy = (by: number) => latest.current.onZoom?.([middle - (middle - from) * by, middle + (to - middle) * by])
    const move = (left: number) => (u.setCursor as (to: object, fire: boolean, publish: boolean) => void)({ left, top: 0 }, true, true)
    const step = event.shiftKey ? 0.1 : 0.01
    const actions: Record<string, () => void> = {
      ArrowLeft: () => move(Math.max(0, at - step * width)),
      ArrowRight: () => move(Math.min(width, at + step * width)),
      Home: () => move(0),
      End: () => move(width),
      '+': () => zoomBy(0.5),
      '-': () => zoomBy(2),
      Escape: () => latest.current.onZoom?.(undefined),
      ...(props.onSelect && { Enter: () => props.onSelect?.(stepAt(u, drawn.current, at)) }),
    }
    const action = actions[event.key]
    if (!action) return
    event.preventDefault()
    event.stopPropagation()
    action()
  }

  const enter = props.onSelect ? 'Enter to select a step, ' : ''
  const named = legend ? view.series.filter((s) => !s.faint).slice(0, maxLegendEntries) : []
  return (
    <figure className="chart" aria-labelledby={name}>
      <figcaption ref={head}>
        <b id={name}>
          {title}
          {unit && <span className="faint"> {unit}</span>}
        </b>
        <span className="at faint" />
        {named.map((s) => (
          <span key={s.key} className="named" data-series={s.key}>
            {(x === 'value' ? named : view.series).length > 1 && (
              <span className="series-name">
                {s.paint && <Swatch paint={s.paint} />} {s.name}
              </span>
            )}{' '}
            <output />
          </span>
        ))}
        <span className="pointed" />
      </figcaption>
      <div
        ref={host}
        className="plot"
        style={{ height }}
        data-selectable={props.onSelect ? '' : undefined}
        role="slider"
        tabIndex={0}
        aria-label={`${title}: use the arrow keys to move the cursor, ${enter}plus and minus to zoom, and Escape to reset the zoom`}
        aria-valuenow={view.x[1]}
        onKeyDown={onKeyDown}
      />
      {props.note && <p className="chart-note faint">{props.note}</p>}
      <Summary title={title} series={view.series} marks={view.marks} x={xAxis} />
    </figure>
  )
}

/** stepAt returns the training step at a position in the plot. A pixel may span many steps, so it prefers a spike or a NaN. */
function stepAt(u: uPlot, view: View, left: number): number {
  const distance = (mark: Mark) => Math.abs(u.valToPos(mark.at, 'x') - left)
  const [mark] = view.marks
    .filter((m) => (m.kind === 'spike' || m.kind === 'nan') && distance(m) <= snapPixels)
    .sort((a, b) => distance(a) - distance(b))
  return mark?.at ?? Math.max(1, Math.round(u.posToVal(left, 'x')))
}

/** stepIncrements are the allowed tick intervals on an axis of training steps: 1, 2, 5, 10, 20 and so on. */
const stepIncrements = Array.from({ length: 15 }, (_, i) => [1, 2, 5].map((n) => n * 10 ** i)).flat()

/** boundsData gives uPlot only the axis bounds. The series are drawn by the draw hook. */
const boundsData = (view: View): uPlot.AlignedData => [view.x, view.y]

function draw(u: uPlot, view: View) {
  const { ctx, bbox } = u
  const place: PlotArea = {
    ctx,
    ...bbox,
    ratio: uPlot.pxRatio,
    from: view.x[0],
    to: view.x[1],
    toX: (value) => u.valToPos(value, 'x', true),
    toY: (value) => u.valToPos(value, 'y', true),
  }
  ctx.save()
  ctx.beginPath()
  ctx.rect(bbox.left, bbox.top, bbox.width, bbox.height)
  ctx.clip()
  // Draw faint series first and the highlighted one last, so that it is on top.
  const order = view.series.toSorted((a, b) => rank(a, view) - rank(b, view))
  for (const s of order) drawSeries(place, s, s.paint?.color ?? 'var(--text)', s.key === view.hovered)
  drawMarks(place, view.marks)
  drawOutliers(place, view.series, ...view.y)
  ctx.restore()
}

const rank = (s: Series, view: View) => (s.key === view.hovered ? 2 : s.faint ? 0 : 1)

/** updateLegend shows each series' value at the crosshair, or else its latest value if the x axis has an order in time. */
function updateLegend(u: uPlot, view: View, head: HTMLElement | null, host: HTMLElement, axis: XAxis) {
  if (!head) return
  const { kind } = axis
  const { left = -1, top = -1 } = u.cursor
  const cursorX = left >= 0 ? u.posToVal(left, 'x') : undefined
  const range = view.y[1] - view.y[0]
  const maxDistance = (view.x[1] - view.x[0]) / 50
  const valueAt = (s: Series) => {
    const latest = kind === 'value' ? -1 : s.x.length - 1
    const i = cursorX === undefined ? latest : nearest(s.x, cursorX, kind === 'value' ? undefined : Math.max(maxDistance, spacing(s)))
    return i < 0 ? undefined : { i, value: (s.smooth ?? s.y)[i] as number }
  }

  let hovered: { key: string; name: string; distance: number; value: number } | undefined
  let at = cursorX
  let loggedAt: number | undefined
  const readouts: string[] = []
  const slots = new Map<string | undefined, Element | null>()
  for (const slot of head.querySelectorAll<HTMLElement>('[data-series]')) slots.set(slot.dataset.series, slot.querySelector('output'))
  for (const s of view.series) {
    const found = valueAt(s)
    // On a value axis, the points of two series are not aligned, so each series reports its own position.
    const position = found && kind === 'value' && [formatX(axis, s.x[found.i] as number), s.notes?.[found.i]].filter(Boolean).join(', ')
    const text = found && Number.isFinite(found.value) ? formatValue(found.value, range) + (position ? ` at ${position}` : '') : ''
    const slot = slots.get(s.key)
    if (slot) slot.textContent = text
    if (!found) continue
    if (slot) readouts.push(`${s.name} ${text}`)
    if (cursorX !== undefined && loggedAt === undefined) {
      at = s.x[found.i]
      loggedAt = s.times?.[found.i]
    }
    const distance = Math.abs(u.valToPos(found.value, 'y') - top)
    if (cursorX !== undefined && host.matches(':hover') && distance < (hovered?.distance ?? 24))
      hovered = { key: s.key, name: s.name, distance, value: found.value }
  }

  const mark = cursorX === undefined ? undefined : view.marks.find((m) => Math.abs(u.valToPos(m.at, 'x') - left) < 5)
  const xLabel = at === undefined || kind === 'value' ? '' : formatX(axis, at)
  const when = cursorX !== undefined && kind === 'step' && loggedAt ? `, ${formatX({ kind: 'time', name: '' }, loggedAt)}` : ''
  const place = cursorX === undefined ? '' : [xLabel + when, mark?.message].filter(Boolean).join(': ')
  write(head.querySelector('.at'), place)
  write(head.querySelector('.pointed'), hovered && !slots.has(hovered.key) ? `${hovered.name} ${formatValue(hovered.value, range)}` : '')
  host.setAttribute(
    'aria-valuetext',
    [place, ...readouts].filter(Boolean).join(', ') || (kind === 'value' ? 'No point selected' : 'No data'),
  )
  if (view.series.length > 1 && hovered?.key !== view.hovered) {
    view.hovered = hovered?.key
    u.redraw(false, false)
  }
}

function write(element: Element | null, text: string) {
  if (element && element.textContent !== text) element.textContent = text
}

/** spacing returns the mean x distance between consecutive points. */
const spacing = (s: Series) =>
  s.x.length < 2 ? Number.POSITIVE_INFINITY : ((s.x.at(-1) as number) - (s.x[0] as number)) / (s.x.length - 1)
