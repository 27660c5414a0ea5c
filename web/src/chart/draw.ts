import { resolveColor } from './colors'
import { type Mark, type Series, visible } from './series'

/** PlotArea holds a canvas context, the bounds of the plot and the mapping from values to canvas pixels. */
export interface PlotArea {
  ctx: CanvasRenderingContext2D
  left: number
  top: number
  width: number
  height: number
  /** Canvas pixels per CSS pixel. */
  ratio: number
  from: number
  to: number
  toX: (x: number) => number
  toY: (y: number) => number
}

/** drawSeries draws one series, with the raw values translucent and the smoothed values opaque. */
export function drawSeries(p: PlotArea, s: Series, color: string, highlighted: boolean) {
  const { ctx, ratio } = p
  const [first, end] = visible(s.x, p.from, p.to)
  if (first >= end) return
  const strokeStyle = resolveColor(s.faint && !highlighted ? 'var(--faint)' : color)
  ctx.strokeStyle = strokeStyle
  ctx.fillStyle = strokeStyle
  ctx.lineJoin = 'round'
  const dash = (s.paint?.dash ?? []).map((d) => d * ratio)
  const opacity = s.faint && !highlighted ? 0.35 : 1

  const { smooth } = s
  // Omit the min-max band of faint series that have a smoothed line.
  const [low, high] = s.faint && smooth ? [] : [s.low, s.high]
  if (low && high) {
    ctx.globalAlpha = 0.14 * opacity
    ctx.beginPath()
    for (let i = first; i < end; i++) ctx.lineTo(p.toX(s.x[i] as number), p.toY(high[i] as number))
    for (let i = end - 1; i >= first; i--) ctx.lineTo(p.toX(s.x[i] as number), p.toY(low[i] as number))
    ctx.fill()
    // At about one point per pixel, a stroke from each minimum to its maximum looks like the full-resolution curve.
    if (end - first > p.width / ratio / 2) {
      ctx.globalAlpha = (smooth ? 0.3 : 0.55) * opacity
      ctx.lineWidth = ratio
      ctx.beginPath()
      for (let i = first; i < end; i++) {
        const x = p.toX(s.x[i] as number)
        ctx.moveTo(x, p.toY(high[i] as number) - ratio / 2)
        ctx.lineTo(x, p.toY(low[i] as number) + ratio / 2)
      }
      ctx.stroke()
    }
  }

  const dots = (values: readonly number[], onlyIsolated = false) => {
    for (let i = first; i < end; i++) {
      if (onlyIsolated && (Number.isFinite(values[i - 1]) || Number.isFinite(values[i + 1]))) continue
      ctx.beginPath()
      ctx.arc(p.toX(s.x[i] as number), p.toY(values[i] as number), 2.5 * ratio, 0, 2 * Math.PI)
      ctx.fill()
    }
  }
  const line = (values: readonly number[], alpha: number, width: number) => {
    ctx.globalAlpha = alpha * opacity
    ctx.lineWidth = width * ratio
    ctx.setLineDash(dash)
    ctx.beginPath()
    let drawing = false // non-finite values leave a gap
    for (let i = first; i < end; i++) {
      const value = values[i] as number
      if (!Number.isFinite(value)) drawing = false
      else if (drawing) ctx.lineTo(p.toX(s.x[i] as number), p.toY(value))
      else {
        ctx.moveTo(p.toX(s.x[i] as number), p.toY(value))
        drawing = true
      }
    }
    ctx.stroke()
    ctx.setLineDash([])
    dots(values, end - first > 1 && !s.dots) // A point between two gaps has no line.
  }
  const width = highlighted ? 2.5 : 1.5
  if (s.dots === 'only') {
    ctx.globalAlpha = highlighted ? 0.7 : 0.45
    dots(s.y)
  } else if (smooth) {
    if (!low && !s.faint) line(s.y, 0.35, 1)
    line(smooth, 1, width + 0.25)
  } else line(s.y, 1, width)
  ctx.globalAlpha = 1
}

/**
 * drawMarks draws events on the x axis: a tick for a checkpoint, a dashed line for a restart or a threshold, a cross for
 * a NaN, a triangle for a spike, a labeled line for a fork, and a solid line for the selected step.
 */
export function drawMarks(p: PlotArea, marks: readonly Mark[]) {
  const { ctx, ratio } = p
  const bottom = p.top + p.height
  for (const mark of marks) {
    if (mark.at < p.from || mark.at > p.to) continue
    const x = Math.round(p.toX(mark.at)) + 0.5
    ctx.lineWidth = ratio
    ctx.beginPath()
    if (mark.kind === 'checkpoint') {
      ctx.strokeStyle = resolveColor('var(--faint)')
      ctx.moveTo(x, bottom)
      ctx.lineTo(x, bottom - 5 * ratio)
    } else if (mark.kind === 'restart' || mark.kind === 'threshold') {
      ctx.strokeStyle = resolveColor('var(--faint)')
      ctx.setLineDash([3 * ratio, 3 * ratio])
      ctx.moveTo(x, p.top)
      ctx.lineTo(x, bottom)
    } else if (mark.kind === 'fork' || mark.kind === 'selected') {
      ctx.strokeStyle = resolveColor(mark.kind === 'fork' ? 'var(--faint)' : 'var(--accent)')
      ctx.moveTo(x, p.top)
      ctx.lineTo(x, bottom)
      if (mark.kind === 'fork') drawLabel(p, 'fork', x, p.top + 28 * ratio) // below the label of an outlier
    } else if (mark.kind === 'spike') {
      ctx.strokeStyle = resolveColor('var(--failed)')
      ctx.fillStyle = ctx.strokeStyle
      ctx.moveTo(x, bottom - 8 * ratio)
      ctx.lineTo(x + 4 * ratio, bottom - ratio)
      ctx.lineTo(x - 4 * ratio, bottom - ratio)
      ctx.closePath()
      ctx.fill()
    } else {
      ctx.strokeStyle = resolveColor('var(--failed)')
      ctx.lineWidth = 1.5 * ratio
      const arm = 3 * ratio
      const y = bottom - 5 * ratio
      ctx.moveTo(x - arm, y - arm)
      ctx.lineTo(x + arm, y + arm)
      ctx.moveTo(x + arm, y - arm)
      ctx.lineTo(x - arm, y + arm)
    }
    ctx.stroke()
    ctx.setLineDash([])
  }
}

/** drawOutliers labels the highest and lowest values outside the y range, where their curves leave the plot. */
export function drawOutliers(p: PlotArea, series: readonly Series[], low: number, high: number) {
  const { ratio } = p
  let max: { x: number; y: number } | undefined
  let min: { x: number; y: number } | undefined
  for (const s of series) {
    const [first, end] = visible(s.x, p.from, p.to)
    for (let i = first; i < end; i++) {
      const x = s.x[i] as number
      const top = (s.high ?? s.y)[i] as number
      const bottom = (s.low ?? s.y)[i] as number
      if (top > (max?.y ?? high)) max = { x, y: top }
      if (bottom < (min?.y ?? low)) min = { x, y: bottom }
    }
  }
  for (const [at, y, sign] of [
    [max, p.top + 12 * ratio, '↑'],
    [min, p.top + p.height - 4 * ratio, '↓'],
  ] as const) {
    if (at) drawLabel(p, `${sign} ${Number(at.y.toPrecision(4))}`, p.toX(at.x), y)
  }
}

/** drawLabel writes text to the right of a canvas position, or to its left near the edge of the plot. */
function drawLabel({ ctx, ratio, left, width }: PlotArea, text: string, x: number, y: number) {
  const fits = x < left + width * 0.8
  ctx.font = `${12 * ratio}px "Inter Variable", system-ui, sans-serif`
  ctx.fillStyle = resolveColor('var(--text)')
  ctx.textAlign = fits ? 'left' : 'right'
  ctx.fillText(text, x + (fits ? 6 : -6) * ratio, y)
}
