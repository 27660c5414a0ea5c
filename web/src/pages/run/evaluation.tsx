// The evaluation reports on the Result and Metrics tabs of a run.
import { Link } from 'wouter'
import { useGet } from '../../api'
import ReportView from '../../report'
import { formatMetric } from '../../report/metrics'
import { Command, DataTable, Empty, Notice, QueryView, stateLabel, useParameter } from '../../ui'
import { outputsOf } from './opening'
import type { Step } from './types'

/** Evaluation shows the report of one of a run's evaluate steps, by default the last that has one. */
export default function Evaluation({ run, steps }: { run: string; steps: Step[] }) {
  const [selected, setSelected] = useParameter('report')
  const step = steps.find(({ name }) => name === selected) ?? steps.findLast(hasReport) ?? steps.at(-1)
  if (!step) return null
  return (
    <section aria-label={`Evaluation of run ${run}`}>
      <h2>Evaluation{steps.length === 1 && `: step ${step.name}`}</h2>
      {steps.length > 1 && (
        <div className="chart-tools">
          <label>
            Step
            <select value={step.name} onChange={(event) => setSelected(event.target.value)}>
              {steps.map(({ name }) => (
                <option key={name}>{name}</option>
              ))}
            </select>
          </label>
        </div>
      )}
      {hasReport(step) ? <StepReport run={run} step={step.name ?? ''} /> : <NoReport run={run} step={step} />}
    </section>
  )
}

const hasReport = (step: Step) => !step.children && Boolean(outputsOf(step).report)

function StepReport({ run, step }: { run: string; step: string }) {
  const query = useGet('/runs/{run}/report', { run, step })
  return (
    <QueryView query={query} rows={8}>
      {(response) => (
        <>
          <ReportView first={{ name: 'model', response }} />
          <p />
          <Command line={`weir run fetch ${run} ${step}.report`} />
        </>
      )}
    </QueryView>
  )
}

/** NoReport explains why a step has no report, and shows the scores that it has. */
function NoReport({ run, step }: { run: string; step: Step }) {
  if (step.children) return <Empty>This step runs once per item. Select it in the timeline and open a child run to see its report.</Empty>
  if (step.state !== 'succeeded')
    return <Empty>The report is written when the step succeeds. Its state is “{stateLabel(step.state ?? '').toLowerCase()}”.</Empty>
  const scores = Object.entries(outputsOf(step)).filter((entry): entry is [string, number] => typeof entry[1] === 'number')
  return (
    <>
      <DataTable
        name="Metrics"
        rows={scores}
        columns={[
          { head: 'Output', cell: ([name]) => name },
          {
            head: 'Value',
            align: 'right',
            cell: ([, value]) => (Number.isInteger(value) ? value.toLocaleString('en-US') : formatMetric(value)),
          },
        ]}
      />
      <Notice>
        This step has no report, because its run was submitted before the cluster supported reports. To get one, upgrade all nodes and{' '}
        <Link href={`/new?like=${run}`}>submit the workflow again</Link>.
      </Notice>
    </>
  )
}
