import { Link } from 'wouter'
import { useGet } from '../../api'
import { Spark } from '../../chart/spark'
import { formatterFor, NotExact, QueryView, StateMark, Time } from '../../ui'
import { notPushes, ofWorkflow, pushWorkflow, runsPath } from '../runs/filters'
import type { Summary } from '../runs/list'

const maxWorkflows = 10

const count = (n: number, one: string, many: string) => `${n.toLocaleString('en-US')} ${n === 1 ? one : many}`

/**
 * withoutScore removes the opening of a run's explanation, if it only repeats the mark and the metric of the row. It
 * formats the score of the earlier run like that metric.
 */
const withoutScore = (format: (value: number) => string, sentence = '') =>
  sentence
    .replace(/^Succeeded with [\w@ ]+ -?\d[\d.e+-]*(?:[,;] (.)|$)/, (_, first = '') => first.toUpperCase())
    .replace(/(?<=than run \d+ \()-?\d[\d.e+-]*(?=\))/, (other) => format(Number(other)))

/** Results lists the newest successful run of each workflow, so that neither a backfill nor pushes displace the others. */
export function Results({ since }: { since: Date }) {
  const recent = `state = 'succeeded' and ended > '${since.toISOString()}'`
  const query = useGet('/runs', { summaries: true, limit: 200, telling: 1, filter: `${recent} and ${notPushes} order by ended desc` })
  const pushes = useGet('/runs', { summaries: true, limit: 1, filter: `${recent} and ${ofWorkflow(pushWorkflow)}` }).data?.total ?? 0
  const byWorkflow = new Map<string | undefined, Summary[]>()
  for (const run of query.data?.summaries ?? []) byWorkflow.set(run.workflow, [...(byWorkflow.get(run.workflow) ?? []), run])
  const groups = [...byWorkflow.values()].slice(0, maxWorkflows)
  const others = (query.data?.total ?? 0) - groups.flat().length
  return (
    <section className="activity" aria-label="Results">
      <h2>
        Succeeded since your last visit <span className="faint">latest run of each workflow</span>
      </h2>
      <QueryView query={query}>
        {() => (
          <ul>
            {groups.map((runs) => (
              <Result key={runs[0]?.workflow} runs={runs} />
            ))}
          </ul>
        )}
      </QueryView>
      {others > 0 && (
        <Link className="more" href={runsPath(`${recent} and ${notPushes}`)}>
          {count(others, 'more run', 'more runs')}
        </Link>
      )}
      {pushes > 0 && (
        <Link className="more" href={runsPath(ofWorkflow(pushWorkflow))}>
          {count(pushes, 'model push', 'model pushes')}
        </Link>
      )}
    </section>
  )
}

/** Result shows the first of a workflow's runs, which are newest first, and the course of its main metric. */
function Result({ runs }: { runs: Summary[] }) {
  const { number, workflow = '', main_metric: metric = '', ended_at } = runs[0] ?? {}
  const sentence = useGet('/runs/{run}/cause', { run: String(number) }).data?.sentence
  const values = runs.map((run) => run.metrics?.[metric]).filter((value) => typeof value === 'number')
  const format = formatterFor(values)
  const hasMetric = typeof runs[0]?.metrics?.[metric] === 'number'
  const name = metric.slice(metric.lastIndexOf('.') + 1)
  return (
    <li>
      <Link href={`/runs/${number}`}>
        <StateMark state="succeeded" />
        <span className="run-title">
          {workflow} <span className="faint">{number}</span> <NotExact cause={runs[0]?.not_exact} />
        </span>
        <span className="run-metric">
          {hasMetric && (
            <>
              <span className="faint">{name}</span> <b>{format(values[0])}</b>
            </>
          )}
        </span>
        <span className="run-trend">{values.length > 2 && <Spark values={values.toReversed()} name={`${name} by run`} width={72} />}</span>
        <span className="run-summary" title={sentence}>
          {hasMetric ? withoutScore(format, sentence) : sentence}
        </span>
        <span className="when">
          <Time at={ended_at} />
        </span>
      </Link>
      <span className="run-count">
        <Link href={runsPath(ofWorkflow(workflow))} title={`List the runs of ${workflow}`}>
          {count(runs.length, 'run', 'runs')}
        </Link>
      </span>
    </li>
  )
}
