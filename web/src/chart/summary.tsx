import { formatValue, formatX, type Mark, type Series, type XAxis } from './series'

/** Limits the number of series and marks that a screen reader announces. */
const maxRows = 50

/** Summary is a visually hidden table that describes a chart for screen readers. */
export function Summary({ title, series, marks, x }: { title: string; series: readonly Series[]; marks: readonly Mark[]; x: XAxis }) {
  const at = (value: number | undefined) => (value === undefined ? '' : formatX(x, value))
  return (
    <div className="sr-only">
      <table>
        <caption>{title}</caption>
        <thead>
          <tr>
            <th>Series</th>
            <th>First</th>
            <th>Last</th>
            <th>Min</th>
            <th>Max</th>
          </tr>
        </thead>
        <tbody>
          {series.slice(0, maxRows).map((s) => {
            const lows = s.low ?? s.y
            const highs = s.high ?? s.y
            const low = lows.reduce((best, value, i) => (value < (lows[best] as number) ? i : best), 0)
            const high = highs.reduce((best, value, i) => (value > (highs[best] as number) ? i : best), 0)
            const range = (highs[high] ?? 0) - (lows[low] ?? 0)
            const cell = (values: readonly number[], i: number) =>
              values[i] === undefined ? '' : `${formatValue(values[i], range)} at ${at(s.x[i])}`
            return (
              <tr key={s.key}>
                <th>{s.name}</th>
                <td>{cell(s.y, 0)}</td>
                <td>{cell(s.y, s.y.length - 1)}</td>
                <td>{cell(lows, low)}</td>
                <td>{cell(highs, high)}</td>
              </tr>
            )
          })}
        </tbody>
      </table>
      {marks.length > 0 && (
        <ul>
          {marks.slice(0, maxRows).map((mark) => (
            <li key={`${mark.kind} ${mark.at}`}>
              {at(mark.at)}: {mark.message}
            </li>
          ))}
        </ul>
      )}
    </div>
  )
}
