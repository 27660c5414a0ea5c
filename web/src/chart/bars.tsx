import { useState } from 'react'
import { Button, MiddleEllipsis } from '../ui'
import './chart.css'

export interface BarsProps {
  /** The accessible name. */
  name: string
  /** Each row has one bar per series. A series without a name has no legend entry. */
  series: readonly { name: string; color: string }[]
  rows: readonly { name: string; values: readonly ({ value: number; text: string } | undefined)[] }[]
}

/** The number of rows that are shown until the user asks for all. */
const firstRows = 10

/** Bars is a horizontal bar chart. Negative values extend to the left. */
export function Bars({ name, series, rows }: BarsProps) {
  const [expanded, setExpanded] = useState(false)
  const values = rows.flatMap((row) => row.values.map((item) => item?.value ?? 0))
  const low = values.reduce((a, b) => Math.min(a, b), 0)
  const range = values.reduce((a, b) => Math.max(a, b), 0) - low || 1
  const percent = (value: number) => `${(100 * value) / range}%`
  return (
    <div className="bars">
      {series.map(
        ({ name, color }) =>
          name && (
            <span key={name} className="bars-legend">
              <i style={{ background: color }} /> {name}
            </span>
          ),
      )}
      <dl aria-label={name}>
        {(expanded ? rows : rows.slice(0, firstRows)).map((row) => (
          <div key={row.name}>
            <dt>
              <MiddleEllipsis text={row.name} />
            </dt>
            {series.map(({ name, color }, i) => {
              const { value = 0, text = '–' } = row.values[i] ?? {}
              return (
                <dd key={name}>
                  <span>
                    <i style={{ marginLeft: percent(Math.min(value, 0) - low), width: percent(Math.abs(value)), background: color }} />
                  </span>
                  <span className="tabular">
                    {name && <span className="hidden">{name}: </span>}
                    {text}
                  </span>
                </dd>
              )
            })}
          </div>
        ))}
      </dl>
      {rows.length > firstRows && (
        <Button kind="quiet" onClick={() => setExpanded(!expanded)}>
          {expanded ? 'Show fewer' : `Show all ${rows.length}`}
        </Button>
      )}
    </div>
  )
}
