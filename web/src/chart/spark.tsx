import type { Paint } from './paint'

export interface SparkProps {
  /** Evenly spaced values. Non-finite values leave a gap. */
  values: readonly number[]
  /** The accessible name, such as "requests per second". */
  name: string
  width?: number
  height?: number
  paint?: Paint
  /** Whether the y range includes 0. */
  zero?: boolean
}

/** Spark is a sparkline that fits in a table row. */
export function Spark({ values, name, width = 96, height = 20, paint, zero }: SparkProps) {
  const finite = values.filter(Number.isFinite)
  const low = zero ? Math.min(0, ...finite) : Math.min(...finite)
  const range = Math.max(...finite) - low || 1
  const x = (i: number) => 1 + (i / Math.max(values.length - 1, 1)) * (width - 4)
  const y = (value: number) => height - 2 - ((value - low) / range) * (height - 4)
  let path = ''
  values.forEach((value, i) => {
    if (Number.isFinite(value)) path += `${path && Number.isFinite(values[i - 1]) ? 'L' : 'M'}${x(i).toFixed(1)} ${y(value).toFixed(1)}`
  })
  const last = values.findLastIndex(Number.isFinite)
  const color = paint?.color ?? 'var(--text)'
  return (
    <svg width={width} height={height} role="img" aria-label={`${name}: ${finite.length ? `latest value ${finite.at(-1)}` : 'no data'}`}>
      <path d={path} fill="none" stroke={color} strokeWidth="1.25" strokeLinejoin="round" />
      {last >= 0 && <circle cx={x(last)} cy={y(values[last] ?? 0)} r="1.75" fill={color} />}
    </svg>
  )
}
