// The Parameters tab of a run: the differences from the previous comparable run, what the user has set, and then the rest.
import { Link } from 'wouter'
import { useGet } from '../../api'
import { Command, parameterName, QueryView } from '../../ui'
import type { Run } from './types'

export interface SettingsProps {
  run: Run
  /** The number of the run to compare with, or 0. */
  before: number
  /** The step to show, or '' for all steps. */
  step: string
  active: boolean
}

const groups = [
  { origin: '', title: 'Parameters' },
  { origin: 'default', title: 'Library defaults' },
  { origin: 'environment', title: 'Software' },
]

export function Settings({ run, before, step, active }: SettingsProps) {
  const number = String(run.number)
  const compared = useGet('/compare', { runs: before ? [number, String(before)] : [number], all: true }, { enabled: active })
  return (
    <QueryView query={compared}>
      {({ settings = [], data = [] }) => {
        // Inputs have no step prefix. They are always shown, because any step can use them.
        const all = step ? settings.filter(({ name = '' }) => !name.includes('.') || name.startsWith(`${step}.`)) : [...settings, ...data]
        const differs = all.filter((row) => row.differs)
        const same = all.filter((row) => !row.differs && row.values?.[0])
        const rowsOf = (origin: string) =>
          same.filter((row) => (row.origin ?? '') === origin).map(({ name = '', values = [] }) => [name, values[0] ?? ''])
        return (
          <div className="run-settings">
            {before > 0 && (
              <>
                <p>
                  {differs.length === 0
                    ? 'Same parameters and data as '
                    : `${differs.length === 1 ? '1 difference' : `${differs.length} differences`} from `}
                  <Link href={`/runs/${before}`}>run {before}</Link>, the most recent comparable run that succeeded.
                </p>
                {differs.length > 0 && (
                  <Values
                    head={['', `run ${number}`, `run ${before}`]}
                    rows={differs.map(({ name = '', values = [] }) => [name, values[0] ?? '', values[1] ?? ''])}
                  />
                )}
              </>
            )}
            {groups.map(({ origin, title }) => {
              const rows = rowsOf(origin)
              return (
                rows.length > 0 && (
                  <details key={origin} open={origin === '' || undefined}>
                    <summary>{`${origin === '' && before > 0 ? 'Unchanged parameters' : title} (${rows.length})`}</summary>
                    <Values rows={rows} />
                  </details>
                )
              )
            })}
            {run.spec && (
              <details>
                <summary>Submitted workflow YAML</summary>
                <pre className="run-spec">{run.spec}</pre>
              </details>
            )}
            <Command line={`weir run show ${number} -o yaml`} />
          </div>
        )
      }}
    </QueryView>
  )
}

function Values({ head, rows }: { head?: string[]; rows: string[][] }) {
  return (
    <table className="run-values">
      {head && (
        <thead>
          <tr>
            {head.map((text) => (
              <th key={text} scope="col">
                {text}
              </th>
            ))}
          </tr>
        </thead>
      )}
      <tbody>
        {rows.map(([name = '', ...values]) => (
          <tr key={name}>
            <th scope="row">{parameterName(name)}</th>
            {values.map((value, i) => (
              // biome-ignore lint/suspicious/noArrayIndexKey: the order of the columns is stable
              <td key={i}>{value || <span className="faint">–</span>}</td>
            ))}
          </tr>
        ))}
      </tbody>
    </table>
  )
}
