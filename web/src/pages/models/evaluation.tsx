// The evaluation report on the page of a model, and the comparison of two versions.
import { Link } from 'wouter'
import { type Schemas, useGet } from '../../api'
import ReportView from '../../report'
import { Empty, Notice, Skeleton, Time, useParameter } from '../../ui'

type Version = Schemas['ModelVersion']

const refOf = (v?: Version) => `${v?.model}@${v?.version}`

/** Evaluation shows the latest report of a version, beside that of any other version that the user selects. */
export default function Evaluation({ version, versions }: { version: Version; versions: Version[] }) {
  const ref = refOf(version)
  const [selected, setSelected] = useParameter('against')
  const against = selected === ref ? '' : selected
  const first = useGet('/models/{model}/report', { model: ref })
  const second = useGet('/models/{model}/report', { model: against }, { enabled: against !== '' })
  const models = useGet('/models', { summaries: true, limit: 100 }).data?.summaries ?? []
  const options = [
    ...versions.filter((v) => v !== version),
    ...models.flatMap(({ model, newest }) => (model !== version.model && newest ? [{ ...newest, model }] : [])),
  ]
  const shorten = (name: string) => (against.startsWith(`${version.model}@`) ? name.replace(/.*@/, 'version ') : name)
  const queries = [{ name: ref, query: first }, ...(against ? [{ name: against, query: second }] : [])]
  return (
    <section aria-label="Evaluation" id="evaluation">
      <h2>Evaluation of version {version.version}</h2>
      {(options.length > 0 || against) && (
        <div className="chart-tools models-compare">
          <label>
            Compare with
            <select value={against} onChange={(event) => setSelected(event.target.value)}>
              <option value="">No other version</option>
              {against && !options.some((v) => refOf(v) === against) && <option>{against}</option>}
              {options.map((v) => (
                <option key={refOf(v)} value={refOf(v)}>
                  {refOf(v)}
                  {v.aliases?.length ? ` (${v.aliases.join(', ')})` : ''}
                </option>
              ))}
            </select>
          </label>
        </div>
      )}
      {queries.map(({ name, query: { data, error } }) => (
        <div key={name}>
          {data ? (
            <p className="models-source">
              {data.refit_of
                ? `${name} is a refit on all records of model ${data.refit_of.slice(0, 12)}, which was evaluated in its place by `
                : `${name} was evaluated by `}
              <Link href={`/runs/${data.run}?tab=metrics&step=${data.step}`}>run {data.run}</Link>, <Time at={data.evaluated_at} />.
            </p>
          ) : error?.code === 'not_found' ? (
            <Empty command={`weir model evaluate ${name} --data TABLE`}>
              {name} has no evaluation report, because no evaluate step has written one for it. To evaluate it on a table with labels:
            </Empty>
          ) : error ? (
            <Notice kind="error">{error.message}</Notice>
          ) : (
            <Skeleton />
          )}
        </div>
      ))}
      {first.data && (
        <ReportView
          first={{ name: shorten(ref), response: first.data }}
          second={against && second.data ? { name: shorten(against), response: second.data } : undefined}
        />
      )}
    </section>
  )
}
