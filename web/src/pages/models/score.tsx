import type { Schemas } from '../../api'
import { formatNumber } from '../../ui'

type Version = Schemas['ModelVersion']

/** lastPart returns the display name of a metric: "accuracy" for "evaluate.accuracy". */
export const lastPart = (metric = ''): string => metric.slice(metric.lastIndexOf('.') + 1).replaceAll('_', ' ')

/**
 * Score shows a version's primary metric and whether it is better or worse than that of the version before. The
 * metric's name is omitted if it equals the column header, head.
 */
export function Score({ version, before, head }: { version: Version; before?: Version; head?: string }) {
  if (!version.metric) return null
  const score = Number(version.score)
  const text = formatNumber(score)
  let change = ''
  const comparable = before?.metric === version.metric && !version.direction_unknown && Number.isFinite(score - Number(before?.score))
  if (comparable && Number(before?.score) !== score)
    change = score > Number(before?.score) !== Boolean(version.lower_is_better) ? 'better' : 'worse'
  return (
    <span title={`${version.metric}: ${score}`}>
      {change && <span className="faint">{change} </span>}
      {version.metric !== head && <span className="faint">{lastPart(version.metric)} </span>}
      {text}
      {version.refit_of && <span className="faint"> before refit</span>}
    </span>
  )
}
