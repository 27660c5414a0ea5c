export interface Bar {
  /** The label of the bin, such as "0 to 10" or "Friday". */
  name: string
  value: number
  /** Whether to draw the bar in the warning color. */
  marked?: boolean
}

export interface HistogramProps {
  bars: readonly Bar[]
  /** The accessible name, such as "ages". */
  name: string
  width?: number
  height?: number
}

/** Histogram is a bar chart that fits in a table row. Each bar has a tooltip with its label and value. */
export function Histogram({ bars, name, width = 120, height = 24 }: HistogramProps) {
  const max = Math.max(...bars.map((bar) => bar.value), 0) || 1
  const step = width / Math.max(bars.length, 1)
  const top = bars.reduce<Bar | undefined>((a, b) => (a && a.value >= b.value ? a : b), undefined)
  return (
    <svg width={width} height={height} role="img" aria-label={`${name}: ${top ? `histogram with its peak at ${top.name}` : 'no data'}`}>
      {bars.map((bar, i) => {
        // A nonzero bar is at least one pixel high.
        const barHeight = bar.value > 0 ? Math.max(1, (bar.value / max) * (height - 1)) : 0
        return (
          <g key={bar.name}>
            <title>{`${bar.name}: ${bar.value.toLocaleString('en-US')}`}</title>
            <rect x={i * step} y={0} width={step} height={height} fill="transparent" />
            <rect
              x={i * step}
              y={height - barHeight}
              width={Math.max(step - (step > 3 ? 1 : 0), 0.5)}
              height={barHeight}
              fill={bar.marked ? 'var(--failed)' : 'var(--faint)'}
            />
          </g>
        )
      })}
    </svg>
  )
}
