import { useQueryClient } from '@tanstack/react-query'
import { useState } from 'react'
import { Link } from 'wouter'
import { type ApiResponse, prefetch, useGet } from '../../api'
import { Command, Duration, formatNumber, Page, QueryView, StateMark, Time, useShortcuts } from '../../ui'
import { lastVisit } from '../../visits'
import { PendingApprovals } from '../approvals/pending'
import { DeploymentAlerts, Dismiss } from './alerts'
import { Results } from './results'
import './home.css'

type Overview = ApiResponse<'/overview'>
type Activity = NonNullable<Overview['failed']>[number]

/** headline summarizes recent activity: "1 run failed, 2 in progress, 5 succeeded". */
function headline(failed: number, running: number, finished: number, drifting: number): string {
  const parts = Object.entries({ failed, 'in progress': running, succeeded: finished })
    .filter(([, n]) => n > 0)
    .map(([state, n], i) => `${n.toLocaleString('en-US')} ${i > 0 ? '' : n === 1 ? 'run ' : 'runs '}${state}`)
  const drift = drifting > 0 ? `${drifting} ${drifting === 1 ? 'deployment has' : 'deployments have'} drift` : ''
  return [parts.join(', '), drift].filter(Boolean).join('; ') || 'No new activity'
}

/** RunSummary is a one-sentence status of a run, with the step's name in bold. */
function RunSummary({ activity: { run, explanation } }: { activity: Activity }) {
  const metric = run?.metrics?.[run.main_metric ?? '']
  const text = explanation?.sentence || run?.failure || (typeof metric === 'number' ? `${run?.main_metric} ${formatNumber(metric)}` : '')
  const step = explanation?.step
  const short = step && text.startsWith(step) ? step : ''
  return (
    <span className="run-summary" title={text}>
      {short && <b>{short}</b>}
      {text.slice(short.length)}
    </span>
  )
}

/** Row shows a run on one line, or on two lines on a phone. */
function Row({ activity }: { activity: Activity }) {
  const client = useQueryClient()
  const { run = {}, explanation } = activity
  const progress = explanation?.headway?.find(({ total }) => total)
  const share = progress?.total ? (progress.done ?? 0) / progress.total : undefined
  return (
    <li>
      <Link
        href={`/runs/${run.number}`}
        onPointerEnter={() => {
          void prefetch(client, '/runs/{run}', { run: String(run.number) })
          void prefetch(client, '/runs/{run}/cause', { run: String(run.number) })
        }}
      >
        <StateMark state={run.state} />
        <span className="run-title">
          {run.workflow} <span className="faint">{run.number}</span>
        </span>
        <RunSummary activity={activity} />
        {share !== undefined && (
          <span className="share" role="progressbar" aria-label="Progress" aria-valuenow={Math.round(100 * share)}>
            <i style={{ width: `${100 * share}%` }} />
          </span>
        )}
        <span className="when">{run.ended_at ? <Time at={run.ended_at} /> : <Duration from={run.started_at ?? run.submitted_at} />}</span>
      </Link>
      {run.state === 'failed' && <Dismiss name={`Dismiss run ${run.number}`} items={{ runs: [run.id ?? ''] }} />}
    </li>
  )
}

function List({
  title,
  all,
  total,
  filter,
  children,
}: {
  title: string
  all: Activity[]
  total: number
  filter: string
  children?: React.ReactNode
}) {
  if (all.length === 0) return null
  return (
    <section className="activity">
      <h2>
        {title} {children}
      </h2>
      <ul>
        {all.map((activity) => (
          <Row key={activity.run?.id} activity={activity} />
        ))}
      </ul>
      {total > all.length && (
        <Link className="more" href={`/runs?q=${encodeURIComponent(filter)}`}>
          {(total - all.length).toLocaleString('en-US')} more
        </Link>
      )}
    </section>
  )
}

function ClusterLine() {
  const cluster = useGet('/cluster/summary', { limit: 1 })
  const worst = cluster.data?.findings?.find(({ state }) => state === 'error' || state === 'warning')
  if (!cluster.data) return null
  return (
    <p className="cluster">
      <Link href="/cluster">
        {worst && <StateMark state={worst.state === 'error' ? 'failed' : 'waiting'} title={worst.state} />}
        {cluster.data.summary}
        {worst && ` ${worst.text}`}
      </Link>
    </p>
  )
}

/** moveFocus moves the keyboard focus by the given number of rows, across all lists. */
function moveFocus(by: number) {
  const links = [...document.querySelectorAll<HTMLElement>('.activity li > a')]
  const at = links.indexOf(document.activeElement as HTMLElement)
  links[Math.min(links.length - 1, Math.max(0, at + by))]?.focus()
}

export default function Home() {
  const [since] = useState(lastVisit)
  const overview = useGet('/overview', { since: since.toISOString(), unresolved: true })
  const alerts = useGet('/alerts', {}, { pollMs: 30_000 })
  useShortcuts({ j: { description: 'Next run', run: () => moveFocus(1) }, k: { description: 'Previous run', run: () => moveFocus(-1) } })
  const {
    failed = [],
    running = [],
    finished = [],
    total = 0,
    total_failed = 0,
    total_running = 0,
    total_finished = 0,
  } = overview.data ?? {}
  if (overview.data && total === 0 && !alerts.data?.alerts?.length) return <GettingStarted />
  const drifting = alerts.data?.alerts?.filter(({ kind }) => kind === 'drift').length ?? 0
  return (
    <Page title="Home" head={overview.data ? headline(total_failed, total_running, total_finished, drifting) : 'Home'}>
      <QueryView query={overview}>
        {() => (
          <>
            <PendingApprovals />
            <List title="Failed" all={failed} total={total_failed} filter="state = 'failed'">
              {total_failed > 1 && (
                <Dismiss name="Dismiss all failures" items={{ all_runs: true }}>
                  Dismiss all
                </Dismiss>
              )}
            </List>
            <DeploymentAlerts {...alerts.data} />
            <List title="Running" all={running} total={total_running} filter="state in ('running', 'pending')" />
            {total_finished > 0 && <Results since={since} />}
            {failed.length + running.length + finished.length === 0 && (
              <p>
                No active runs, and no new results since your last visit. <Link href="/runs">View all runs</Link>
              </p>
            )}
          </>
        )}
      </QueryView>
      <ClusterLine />
    </Page>
  )
}

/** GettingStarted replaces the home page until the cluster has a run. */
function GettingStarted() {
  return (
    <Page title="Home" head="No runs yet">
      <p className="sentence">To train your first model, you need a CSV file with a header row and a column to predict.</p>
      <ol className="first">
        <li>
          <p>Generate a workflow from the file:</p>
          <Command line="weir init first --data FILE.csv" />
        </li>
        <li>
          <p>Submit the workflow. The run appears on this page automatically.</p>
          <Command line="weir submit first/workflow.yaml" />
        </li>
      </ol>
      <ClusterLine />
    </Page>
  )
}
