import { formatPercent, parameterName } from '../../ui'
import { type Comparison, lastPart, type Setting } from './order'

/** A parameter is listed if it explains at least minImportance of the ranking, up to maxRows parameters. */
const minImportance = 0.01
const maxRows = 6

/** Importance shows how much of the ranking each hyperparameter explains. */
export function Importance({ comparison }: { comparison: Comparison }) {
  const settings = (comparison.settings ?? []).filter((setting) => Number(setting.explains ?? 0) >= minImportance).slice(0, maxRows)
  if (settings.length === 0) return null
  return (
    <table className="compare-importance">
      <caption title="Share of the variation in the runs' ranking that each parameter explains">
        Hyperparameter importance for {lastPart(comparison.metric ?? '')}
      </caption>
      <tbody>
        {settings.map((setting) => (
          <tr key={setting.name} title={setting.name}>
            <th scope="row">{parameterName(setting.name, setting.label)}</th>
            <td>
              <span className="share">
                <i style={{ width: `${Number(setting.explains ?? 0) * 100}%` }} />
              </span>
            </td>
            <td data-align="right">{formatPercent(Math.round(Number(setting.explains ?? 0) * 100) / 100)}</td>
            <td className="faint">{rangeOf(setting)}</td>
          </tr>
        ))}
      </tbody>
    </table>
  )
}

/** rangeOf summarizes the distinct values of a parameter. */
function rangeOf(setting: Setting): string {
  const values = [...new Set(setting.values ?? [])].filter(Boolean)
  if (setting.numeric) values.sort((a, b) => Number(a) - Number(b))
  else values.sort()
  if (values.length <= 8) return values.join(', ')
  return setting.numeric ? `${values[0]} to ${values.at(-1)}` : `${values.length} distinct values`
}
