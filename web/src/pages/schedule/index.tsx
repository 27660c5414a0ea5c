import { Link, useParams } from 'wouter'
import { type Schemas, useGet } from '../../api'
import { Button, type DataColumn, DataTable, Duration, Empty, Notice, Page, QueryView, StateMark, stateLabel, useParameter } from '../../ui'
import { wallClock } from '../../ui/wallclock'
import { BackfillButton, BackfillProgress } from './backfill'
import { describeFixed } from './fixed'
import './schedule.css'

type Interval = Schemas['Interval']

const pageSize = 50

function summarize(schedule: Schemas['Schedule'] | undefined, intervals: Interval[]): string {
  if (!schedule) return ''
  const failed = intervals.filter((interval) => interval.state === 'failed').length
  const missing = intervals.filter((interval) => !interval.runs && !interval.queued).length
  const outdated = intervals.filter((interval) => interval.outdated).length
  const problems = [
    failed && `${failed} failed`,
    missing && `${missing} ${missing === 1 ? 'has' : 'have'} no run`,
    outdated && `${outdated} ${outdated === 1 ? 'is' : 'are'} outdated`,
  ].filter(Boolean)
  const triggers = `${schedule.paused ? 'Paused. Triggers' : 'Triggers'}: ${schedule.described?.join('; ')}.`
  return problems.length > 0 ? `${triggers} Of the intervals shown, ${problems.join(' and ')}.` : triggers
}

/** The page of a schedule: a grid of its intervals by steps. */
export default function Schedule() {
  const { name = '' } = useParams()
  const [to, setTo] = useParameter('to')
  const schedule = useGet('/schedules/{name}', { name }).data?.schedules?.[0]
  const query = useGet('/schedules/{name}/intervals', { name, to: to || undefined, limit: pageSize, count_outdated: true })
  const elsewhere = query.data?.outdated_elsewhere ?? 0
  const canBackfill = schedule?.starts?.some((start) => start.cron) || Boolean(schedule?.drops?.length)
  return (
    <Page title={name} sentence={summarize(schedule, query.data?.intervals ?? [])} actions={canBackfill && <BackfillButton name={name} />}>
      {schedule?.backfill && <BackfillProgress name={name} backfill={schedule.backfill} />}
      {schedule?.fixed_inputs?.length ? <p className="faint">{describeFixed(schedule.fixed_inputs)}</p> : null}
      {query.data?.warnings?.map((warning) => (
        <Notice key={warning}>{warning}</Notice>
      ))}
      {elsewhere > 0 && (
        <Notice>
          {elsewhere} outdated {elsewhere === 1 ? 'interval is' : 'intervals are'} not on this page. To list or run all of them, choose
          Backfill and “Only outdated intervals”.
        </Notice>
      )}
      <QueryView query={query}>
        {({ intervals = [], steps = [], next_to: older }) =>
          intervals.length === 0 ? (
            <Empty command={`weir schedule trigger ${name}`}>No intervals yet. To start a run now:</Empty>
          ) : (
            <div className="intervals">
              <DataTable name="Intervals" rows={intervals} columns={columnsFor(intervals, steps)} />
              <p>
                {to && <Button onClick={() => setTo('')}>Newest</Button>} {older && <Button onClick={() => setTo(older)}>Older</Button>}
              </p>
            </div>
          )
        }
      </QueryView>
    </Page>
  )
}

const reasonCell = (interval: Interval) => <span className="reason">{interval.outdated}</span>

function columnsFor(intervals: Interval[], steps: string[]): DataColumn<Interval>[] {
  return [
    {
      head: `Time (${intervals[0]?.logical_time?.zone})`,
      cell: ({ logical_time: t }) => <span title={`Interval: ${t?.interval_start} to ${t?.interval_end}`}>{wallClock(t?.time)}</span>,
    },
    { head: 'Run', cell: (interval) => <RunCell interval={interval} /> },
    ...steps.map((step) => ({ head: step, cell: (interval: Interval) => <StepCell interval={interval} step={step} /> })),
    { head: 'Duration', align: 'right', cell: ({ started_at: from, ended_at: to }) => from && <Duration from={from} to={to} /> },
    { head: 'Failure', cell: (interval) => interval.failure },
    ...(intervals.some((interval) => interval.outdated) ? [{ head: 'Outdated', cell: reasonCell }] : []),
  ]
}

const dropReasons: Partial<Record<NonNullable<Interval['dropped']>, string>> = {
  missed: 'missed during an outage or pause',
  overlap: 'a run was still active',
  replaced: 'replaced by a later trigger',
  paused: 'the schedule was paused',
  suspended: 'the schedule was suspended',
  backlog: 'too many triggers were waiting',
  restored: 'the cluster was restored',
  start_failure: 'the run could not start',
}

function RunCell({ interval: { runs = 0, run_number: number, state, queued, dropped, outdated } }: { interval: Interval }) {
  const reason = dropped && dropReasons[dropped]
  if (!runs && !queued && reason) {
    return (
      <>
        <StateMark state="skipped" title="dropped" /> dropped <span className="faint">({reason})</span>
      </>
    )
  }
  if (!runs) return <span className="faint">{queued ? 'queued' : 'no run'}</span>
  return (
    <>
      <StateMark state={state} /> <Link href={`/runs/${number}`}>run {number}</Link>
      {outdated && <strong title={outdated}> outdated</strong>}
      {runs > 1 && <span className="faint"> ({runs} runs)</span>}
      {queued && <span className="faint"> (queued again)</span>}
    </>
  )
}

function StepCell({ interval, step }: { interval: Interval; step: string }) {
  const state = interval.steps?.[step]
  if (!state) return null
  const shown = interval.outdated && state === 'succeeded' ? 'outdated' : state // Green means current.
  return (
    <Link className="step" data-state={shown} href={`/runs/${interval.run_number}?step=${step}`}>
      <StateMark state={state} title={`${step} ${stateLabel(state)}`} />
    </Link>
  )
}
