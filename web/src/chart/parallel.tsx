import { type PointerEvent, useCallback, useEffect, useMemo, useRef, useState } from 'react'
import './chart.css'
import { resolveColor, useTheme } from './colors'
import { type Axis, type Scale, scaleOf } from './scales'

export type { Axis }

export interface Line {
  key: string
  /** Shown on hover, such as "run 7". */
  name: string
}

export interface ParallelProps {
  lines: readonly Line[]
  /** The last axis determines a line's opacity, from faint for the worst value to opaque for the best. */
  axes: readonly Axis[]
  /** Whether lower values on the last axis are better. */
  lowerIsBetter?: boolean
  height?: number
  /** Receives the keys of the lines that pass all brushes, or undefined if there is no brush. */
  onBrush?: (keys: string[] | undefined) => void
  /** The brushes serialized for a URL, such as "rate~0.2~0.4". onBrushed receives the new value. */
  brushed?: string
  onBrushed?: (text: string) => void
}

/** Brush is a selected interval of an axis, in positions from 0 to 1. */
type Brush = readonly [low: number, high: number]

const formatBrushes = (brushes: ReadonlyMap<string, Brush>) =>
  [...brushes].map(([axis, ends]) => [axis, ...ends.map((end) => end.toFixed(3))].join('~')).join(',')

function parseBrushes(text: string): ReadonlyMap<string, Brush> {
  const brushes = new Map<string, Brush>()
  for (const item of text.split(',')) {
    const [axis, low, high] = item.split('~')
    if (axis && Number.isFinite(Number(low)) && Number.isFinite(Number(high))) brushes.set(axis, [Number(low), Number(high)])
  }
  return brushes
}

const margin = { top: 28, bottom: 14, side: 48 }
/** The maximum distance from an axis, in pixels, at which a drag starts a brush. */
const grabDistance = 24

/**
 * ParallelCoordinates draws each run as a line across its parameters. Dragging along an axis or clicking one of its
 * labels filters the lines.
 */
export function ParallelCoordinates({ lines, axes, lowerIsBetter = false, height = 280, onBrush, brushed = '', onBrushed }: ParallelProps) {
  const theme = useTheme()
  const host = useRef<HTMLDivElement>(null)
  const canvas = useRef<HTMLCanvasElement>(null)
  const [width, setWidth] = useState(0)
  const brushes = useMemo(() => parseBrushes(brushed), [brushed])
  const [hovered, setHovered] = useState(-1)
  const dragged = useRef<{ axis: string; from: number }>(undefined)

  useEffect(() => {
    const element = host.current
    if (!element) return
    const observer = new ResizeObserver(() => setWidth(element.clientWidth))
    observer.observe(element)
    return () => observer.disconnect()
  }, [])

  const scales = useMemo(() => axes.map(scaleOf), [axes])
  const plotHeight = height - margin.top - margin.bottom
  const xOf = (i: number) => margin.side + (i / Math.max(axes.length - 1, 1)) * (width - 2 * margin.side)
  const yOf = (position: number) => margin.top + (1 - position) * plotHeight
  const passes = useCallback(
    (line: number, through: ReadonlyMap<string, Brush>) =>
      axes.every((axis, i) => {
        const brush = through.get(axis.name)
        const position = scales[i]?.positions[line]
        return !brush || (position !== undefined && position >= brush[0] && position <= brush[1])
      }),
    [axes, scales],
  )
  const strength = useMemo(() => strengths(scales.at(-1), lowerIsBetter), [scales, lowerIsBetter])

  const brush = (axis: string, to: Brush | undefined) => {
    const next = new Map(brushes)
    if (to) next.set(axis, to)
    else next.delete(axis)
    onBrushed?.(formatBrushes(next))
  }
  useEffect(() => {
    onBrush?.(brushes.size ? lines.filter((_, i) => passes(i, brushes)).map((line) => line.key) : undefined)
  }, [brushes, lines, passes, onBrush])

  // biome-ignore lint/correctness/useExhaustiveDependencies: a theme change needs a redraw; the inputs of xOf and yOf are listed
  useEffect(() => {
    const element = canvas.current
    const ctx = element?.getContext('2d')
    if (!element || !ctx || width === 0) return
    const ratio = window.devicePixelRatio || 1
    element.width = width * ratio
    element.height = height * ratio
    ctx.scale(ratio, ratio)
    const trace = (line: number) => {
      ctx.beginPath()
      scales.forEach((scale, i) => {
        const position = scale.positions[line]
        if (position !== undefined) ctx.lineTo(xOf(i), yOf(position))
      })
      ctx.stroke()
    }
    const order = lines.map((_, i) => i).sort((a, b) => (strength[a] ?? 0) - (strength[b] ?? 0))
    for (const line of order) {
      const through = passes(line, brushes)
      const strong = strength[line] ?? 0
      ctx.strokeStyle = resolveColor(through ? 'var(--series-1)' : 'var(--line)')
      ctx.globalAlpha = through ? 0.12 + 0.88 * strong ** 2 : 0.5
      ctx.lineWidth = through && strong === 1 ? 2.5 : 1.25
      trace(line)
    }
    if (hovered >= 0) {
      ctx.globalAlpha = 1
      ctx.strokeStyle = resolveColor('var(--series-2)')
      ctx.lineWidth = 2.5
      trace(hovered)
    }
    ctx.globalAlpha = 1
    ctx.lineWidth = 1
    ctx.strokeStyle = resolveColor('var(--faint)')
    axes.forEach((_, i) => {
      ctx.beginPath()
      ctx.moveTo(xOf(i), margin.top)
      ctx.lineTo(xOf(i), margin.top + plotHeight)
      ctx.stroke()
    })
  }, [lines, axes, scales, strength, brushes, hovered, width, height, theme])

  const at = (event: PointerEvent) => {
    const box = host.current?.getBoundingClientRect()
    const x = event.clientX - (box?.left ?? 0)
    const y = event.clientY - (box?.top ?? 0)
    const nearest = Math.round(((x - margin.side) / Math.max(width - 2 * margin.side, 1)) * (axes.length - 1))
    return {
      x,
      y,
      place: Math.min(1, Math.max(0, 1 - (y - margin.top) / plotHeight)),
      axis: Math.abs(xOf(nearest) - x) <= grabDistance ? axes[nearest]?.name : undefined,
    }
  }
  const lineAt = (x: number, y: number): number => {
    const gap = (width - 2 * margin.side) / Math.max(axes.length - 1, 1)
    const left = Math.min(axes.length - 2, Math.max(0, Math.floor((x - margin.side) / gap)))
    let best = -1
    let distance = 8
    lines.forEach((_, line) => {
      const a = scales[left]?.positions[line]
      const b = scales[left + 1]?.positions[line]
      if (a === undefined || b === undefined || !passes(line, brushes)) return
      const off = Math.abs(yOf(a + ((x - xOf(left)) / gap) * (b - a)) - y)
      if (off < distance) {
        best = line
        distance = off
      }
    })
    return best
  }
  const hoveredLine = lines[hovered]
  return (
    <div
      ref={host}
      className="parallel"
      style={{ height }}
      onPointerDown={(event) => {
        const { axis, place: position } = at(event)
        if (!axis || (event.target as HTMLElement).closest('button')) return
        dragged.current = { axis, from: position }
        host.current?.setPointerCapture(event.pointerId)
      }}
      onPointerMove={(event) => {
        const { x, y, place: position } = at(event)
        const drag = dragged.current
        if (!drag) setHovered(lineAt(x, y))
        else if (Math.abs(position - drag.from) > 0.02) brush(drag.axis, [Math.min(position, drag.from), Math.max(position, drag.from)])
      }}
      onPointerUp={(event) => {
        const drag = dragged.current
        dragged.current = undefined
        if (drag && Math.abs(at(event).place - drag.from) <= 0.02) brush(drag.axis, undefined)
      }}
      onPointerLeave={() => setHovered(-1)}
    >
      <canvas ref={canvas} style={{ width, height }} />
      {axes.map((axis, i) => {
        const selected = brushes.get(axis.name)
        return (
          <div key={axis.name} role="group" aria-label={axis.name}>
            <b style={{ left: xOf(i) }}>{axis.name}</b>
            {selected && (
              <i
                style={{ left: xOf(i) - 6, top: yOf(selected[1]) - 2, height: Math.max((selected[1] - selected[0]) * plotHeight, 0) + 4 }}
                aria-hidden="true"
              />
            )}
            {(scales[i]?.labels ?? []).map((label) => {
              const pressed = selected !== undefined && label.position >= selected[0] && label.position <= selected[1]
              return (
                <button
                  key={label.text}
                  type="button"
                  aria-pressed={pressed}
                  title={`Filter by ${axis.name} = ${label.text}`}
                  style={{ left: xOf(i) + 6, top: yOf(label.position) }}
                  onClick={() => brush(axis.name, pressed ? undefined : [label.position - 0.01, label.position + 0.01])}
                >
                  {label.text}
                </button>
              )
            })}
          </div>
        )
      })}
      <output>{hoveredLine?.name}</output>
    </div>
  )
}

/** strengths returns each line's rank on the last axis, scaled from 0 (worst) to 1 (best). */
function strengths(scale: Scale | undefined, lowerIsBetter: boolean): number[] {
  const places = scale?.positions ?? []
  const sorted = places.filter((position) => position !== undefined).sort((a, b) => a - b)
  return places.map((position) => {
    if (position === undefined) return 0
    const rank = sorted.indexOf(position) / Math.max(sorted.length - 1, 1)
    return sorted[0] === sorted.at(-1) ? 0.5 : lowerIsBetter ? 1 - rank : Math.max(rank, position === sorted.at(-1) ? 1 : 0)
  })
}
