import type { CSSProperties } from 'react'
import { formatNumber, formatPercent, MiddleEllipsis } from '../ui'
import type { Confusion, Models } from './types'

export function ConfusionMatrices({ models }: { models: Models }) {
  return models.map(
    ({ name, report }) =>
      report.confusion && (
        <Matrix key={name} title={`Confusion matrix${models.length > 1 ? ` of ${name}` : ''}`} confusion={report.confusion} />
      ),
  )
}

/** Matrix shades each cell by its share of the row, so that rare classes are as visible as frequent ones. */
function Matrix({ title, confusion }: { title: string; confusion: Confusion }) {
  const names = [...confusion.classes.map((name) => name || '(empty)'), ...(confusion.other ? ['(all others)'] : [])]
  const rotated = names.length > 4 && names.some((name) => name.length > 4)
  return (
    <section>
      <h3>{title}</h3>
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: keyboard users must be able to scroll */}
      <div className="report-confusion" role="group" aria-label={title} tabIndex={0} data-rotated={rotated}>
        <table aria-label={title}>
          <thead>
            <tr>
              <td />
              {names.map((name) => (
                <th key={name} scope="col" aria-label={name}>
                  <MiddleEllipsis text={name} />
                </th>
              ))}
            </tr>
          </thead>
          <tbody>
            {names.map((actual, i) => {
              const counts = confusion.counts[i] ?? []
              const total = counts.reduce((sum, count) => sum + count, 0) || 1
              return (
                <tr key={actual}>
                  <th scope="row" aria-label={actual}>
                    <MiddleEllipsis text={actual} />
                  </th>
                  {names.map((predicted, j) => {
                    const count = counts[j] ?? 0
                    return (
                      <td
                        key={predicted}
                        data-kind={count === 0 ? 'none' : i === j ? 'correct' : 'wrong'}
                        style={{ '--share': Math.sqrt(count / total) } as CSSProperties}
                        title={`${formatPercent(count / total)} of ${actual} predicted as ${predicted}`}
                      >
                        {formatNumber(count)}
                      </td>
                    )
                  })}
                </tr>
              )
            })}
          </tbody>
        </table>
      </div>
      <p className="report-note">Rows are actual classes, columns are predicted classes.</p>
    </section>
  )
}
