// The Result tab of a run: the verdicts of its comparisons, then the curves and the evaluation of its model or best trial.
import { Link } from 'wouter'
import { useGet } from '../../api'
import { MetricCurves, useCurves } from '../../chart'
import { formatDifference, formatMetric, titleOf } from '../../report/metrics'
import { Empty, Figure, formatNumber, formatPercent, Notice, QueryView, Skeleton, StateMark } from '../../ui'
import Evaluation from './evaluation'
import { isComparison, isEvaluation, isSearch, outputsOf } from './opening'
import { useRewindMarks } from './rewind'
import { bestOf, formatLoopValue, meanScore } from './steps'
import type { Run, Step } from './types'
import { baselineName, type CompareSettings, type Comparison, describeVerdict } from './verdict'
import './metrics.css'

/** Result shows the result of one step, or of the whole run if step is empty. */
export default function Result({ run, step }: { run: Run; step: string }) {
  const steps = (run.steps ?? []).filter((item) => !step || item.name === step)
  const searches = steps.filter((item) => isSearch(item) && item.state === 'succeeded')
  return (
    <div className="run-result">
      {steps.filter(isComparison).map((item) => (
        <Verdict key={item.name} step={item} />
      ))}
      <Model run={run} step={step} optional={searches.length > 0 || steps.some(isComparison)} />
      {searches.map((item) => (
        <BestTrial key={item.name} run={run} step={item} />
      ))}
    </div>
  )
}

function Verdict({ step }: { step: Step }) {
  const outputs = outputsOf(step) as Comparison & { notes?: string[] }
  const settings = (step.config ?? {}) as CompareSettings
  const { better, metric = '', score, score_against: against, difference, low, high, records = 0 } = outputs
  const isOnlyAboutBaseline = better && difference === undefined && outputs.notes?.length === 1 // The verdict already says that there is none.
  const signed = (value: number) => formatDifference(value, score ?? 0)
  return (
    <section className="run-verdict" aria-label={`Verdict of ${step.name}`}>
      <p className="run-sentence">
        <StateMark state={better ? 'succeeded' : 'failed'} title={better ? 'passed' : 'not passed'} />{' '}
        <strong>The model {better ? 'passed' : 'did not pass'} the comparison:</strong> {describeVerdict(outputs, settings)}
      </p>
      <dl className="run-outcome">
        <div>
          <dt>New model</dt>
          <dd>{formatMetric(score)}</dd>
        </div>
        {difference !== undefined && low !== undefined && high !== undefined && (
          <>
            <div>
              <dt>{settings.against?.version ? baselineName(settings) : 'Baseline'}</dt>
              <dd>{formatMetric(against)}</dd>
            </div>
            <div>
              <dt>Improvement, {formatPercent(settings.confidence ?? 0.95)} confidence interval</dt>
              <dd>
                {signed(difference)}{' '}
                <span className="faint">
                  {signed(low)} to {signed(high)}
                </span>
              </dd>
            </div>
          </>
        )}
      </dl>
      <p className="faint">
        {titleOf(metric)} on {formatNumber(records)} records, from step {step.name}.
      </p>
      {!isOnlyAboutBaseline && outputs.notes?.map((note) => <Notice key={note}>{note}</Notice>)}
    </section>
  )
}

/** The number of charts. The Metrics tab has all. */
const maxCharts = 2

/** Model shows the main curves and the evaluation of a run. If optional is set, it may render nothing. */
function Model({ run, step, optional }: { run: Run; step: string; optional: boolean }) {
  const number = String(run.number)
  const evaluations = (run.steps ?? []).filter((item) => isEvaluation(item) && (!step || item.name === step))
  const { data, error, isPlaceholderData } = useCurves({ runs: [number], step })
  const found = isPlaceholderData ? undefined : data?.runs // The placeholder holds the curves of another step.
  const plotted = run.steps?.find((item) => item.name === found?.[0]?.step)
  const marks = useRewindMarks(run, plotted, none, undefined)
  const curves = found?.[0]?.curves ?? []
  const series = curves.filter((curve) => (curve.steps?.length ?? 0) > 1)
  const scores = series.filter((curve) => curve.score)
  const charts = (scores.length > 0 ? scores : series).slice(0, maxCharts)
  const scalars = evaluations.length > 0 ? [] : curves.filter((curve) => curve.steps?.length === 1 && (curve.score || charts.length === 0))
  const isEmpty = found && charts.length + scalars.length + evaluations.length === 0
  return (
    <>
      {!found && (error ? <Notice kind="error">{error.message}</Notice> : <Skeleton rows={8} />)}
      {scalars.length > 0 && (
        <dl className="metrics-scalars">
          {scalars.map(({ metric, last_values: values }) => (
            <div key={metric}>
              <dt title={metric}>{metric}</dt>
              <dd>
                <Figure value={Number(values?.[0])} />
              </dd>
            </div>
          ))}
        </dl>
      )}
      {found && charts.length > 0 && (
        <section>
          <div className="run-curves">
            {charts.map(({ metric = '' }) => (
              <MetricCurves key={metric} runs={found} metric={metric} height={160} marks={marks} />
            ))}
          </div>
          <Link href={`/runs/${number}?tab=metrics${step && `&step=${step}`}`}>All metrics of run {number}</Link>
        </section>
      )}
      {evaluations.length > 0 && <Evaluation run={number} steps={evaluations} />}
      {isEmpty && !optional && <Empty>There are no curves, evaluation or comparison. See the logs and outputs.</Empty>}
    </>
  )
}

const none: string[] = []

function BestTrial({ run, step }: { run: Run; step: Step }) {
  const best = bestOf(step.children)
  const query = useGet('/runs/{run}', { run: String(best?.number) }, { enabled: Boolean(best?.number) })
  if (!best?.number) return null
  const { list = [], pages, score = '', best: direction } = step.children ?? {}
  return (
    <section aria-label={`Best trial of ${step.name}`}>
      <h2>
        Best of {formatNumber(pages?.total ?? list.length)} trials: {formatLoopValue(best.each)}
      </h2>
      <p>
        <Link href={`/runs/${best.number}`}>Run {best.number}</Link>{' '}
        {best.candidate ? `and its other folds have the ${direction} mean` : `has the ${direction}`} {score},{' '}
        <Figure value={meanScore(step.children, best)} />. <Link href={`/compare?runs=${run.number}`}>Compare the trials</Link>
      </p>
      <QueryView query={query} rows={8}>
        {(response) => response.run && <Model run={response.run} step="" optional />}
      </QueryView>
    </section>
  )
}
