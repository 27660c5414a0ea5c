// Charts of CPU, memory and queue length over time, which the pages of a run and of the cluster share.
import { type ReactNode, useMemo } from 'react'
import { Curves, type Series, useZoom } from '../chart'
import { useParameter } from '../ui'
import './usage.css'

/** Values is a curve as the API returns it: "NaN" marks an interval that was not measured. */
export type Values = readonly (number | string)[] | undefined

export interface UsageChart {
  title: string
  /** "bytes" is replaced by a binary unit that suits the values. */
  unit?: string
  series: Series[]
}

/** curve returns a series over intervals that start at the given Unix seconds. */
export function curve(name: string, times: readonly number[] | undefined, values: Values, style: Partial<Series> = {}): Series {
  return { key: name, name, x: (times ?? []).map((seconds) => 1000 * seconds), y: (values ?? []).map(Number), ...style }
}

/** level returns a constant series, such as a reservation. */
export const level = (name: string, times: readonly number[] | undefined, value: number, style: Partial<Series>): Series =>
  curve(
    name,
    times,
    times?.map(() => value),
    style,
  )

export const solid = (color: number) => ({ paint: { color: `var(--series-${color})`, dash: [] } })
export const dashed = (color: number) => ({ paint: { color: `var(--series-${color})`, dash: [6, 4] } })
export const dotted = { paint: { color: 'var(--faint)', dash: [2, 3] } }

const largest = (series: Series[]) => series.reduce((most, s) => Math.max(most, ...s.y.filter(Number.isFinite)), 0)

/** scale converts bytes to MiB or GiB. Its y axis includes every value, because the peaks are what matters here. */
function scale({ title, unit, series }: UsageChart) {
  const top = largest(series)
  const [name, size] = unit !== 'bytes' ? [unit, 1] : top < 2 ** 31 ? ['MiB', 2 ** 20] : ['GiB', 2 ** 30]
  const yRange = [0, (1.08 * top) / size || 1] as const
  return { title, unit: name, yRange, series: series.map((s) => ({ ...s, y: s.y.map((y) => y / size) })) }
}

/** UsageCharts draws charts that share their time axis, zoom and crosshair. */
export function UsageCharts({ group, charts }: { group: string; charts: UsageChart[] }) {
  const [zoom, setZoom] = useZoom(`zoom-${group}`)
  const scaled = useMemo(() => charts.map(scale), [charts])
  return (
    <div className="usage-charts">
      {scaled.map((chart) => (
        <Curves key={chart.title} {...chart} x="time" height={160} group={group} zoom={zoom} onZoom={setZoom} />
      ))}
    </div>
  )
}

const periods = { '1 h': 3600, '24 h': 86_400, '7 d': 7 * 86_400, '30 d': 30 * 86_400 }

/** usePeriod returns the selected period in seconds, and the buttons that select it. */
export function usePeriod(): [number, ReactNode] {
  const [text, setText] = useParameter('period', '3600')
  const seconds = Object.values(periods).find((period) => String(period) === text) ?? 3600
  const buttons = (
    <span className="usage-periods">
      {Object.entries(periods).map(([name, period]) => (
        <button key={name} type="button" aria-pressed={period === seconds} onClick={() => setText(String(period))}>
          {name}
        </button>
      ))}
    </span>
  )
  return [seconds, buttons]
}
