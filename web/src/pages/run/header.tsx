import { Link, useLocation } from 'wouter'
import { usePost } from '../../api'
import { Button, Duration, Menu, NotExact, Notice, StateMark, Time, useShortcuts } from '../../ui'
import { wallClock } from '../../ui/wallclock'
import { useAdvice } from './advice'
import { type Explanation, hasEnded, type Run } from './types'

/** Header shows a run's state, name, user, submission time and duration on one line. */
export function Header({ run }: { run: Run }) {
  return (
    <span className="run-head">
      <StateMark state={run.pruned ? 'pruned' : run.state} />
      <span className="run-name">{[run.workflow, run.logged?.name].filter(Boolean).join(' / ')}</span>
      <span>{run.number}</span>
      <span className="run-notes">
        <NotExact cause={run.not_exact} />
        {run.pruned && <span>pruned {run.pruned}</span>}
        {run.user && <span>{run.user}</span>}
        {run.team && run.team !== 'default' && <span>team {run.team}</span>}
        <Commit run={run} />
        <Time at={run.submitted_at} />
        {(run.started_at || !run.ended_at) && <Duration from={run.started_at ?? run.submitted_at} to={run.ended_at} />}
      </span>
    </span>
  )
}

/** Commit shows the Git commit from which a run's code was uploaded. */
function Commit({ run }: { run: Run }) {
  const origin = run.code?.find((folder) => folder.origin?.commit)?.origin
  if (!origin?.commit) return null
  return (
    <span title={`Git commit ${origin.commit}${origin.modified ? ' with uncommitted changes' : ''}`}>
      commit {origin.commit.slice(0, 7)}
      {origin.modified && ' (modified)'}
    </span>
  )
}

/** LogicalDate shows the time and the data interval that a run is for, unless that is merely the time of its submission. */
export function LogicalDate({ run }: { run: Run }) {
  const { time, interval_start: start, interval_end: end, zone, backfill } = run.logical_time ?? {}
  if (!time) return null
  const isChosen = !run.parent && Math.abs(Date.parse(time) - Date.parse(run.submitted_at ?? '')) > 60_000
  if (!run.schedule && start === end && !isChosen) return null
  return (
    <p className="run-labels run-date">
      <span>
        Logical date <strong>{wallClock(time)}</strong> {zone}
      </span>
      {start !== end && (
        <span>
          Data from {wallClock(start)} to {wallClock(end)}
        </span>
      )}
      {run.schedule && (
        <span>
          {backfill ? 'Backfill of schedule' : 'Schedule'} <Link href={`/schedules/${run.schedule}`}>{run.schedule}</Link>
        </span>
      )}
    </p>
  )
}

export interface ActionsProps {
  run: Run
  explanation?: Explanation
  onChange: () => void
  onLabel: () => void
}

/** useActions returns the primary button for the run's state, a menu of the other actions, and their error notice. */
export function useActions({ run, explanation, onChange, onLabel }: ActionsProps) {
  const [, navigate] = useLocation()
  const cancel = usePost('/runs/{run}/cancel')
  const retry = usePost('/runs/{run}/retry')
  const deploy = useAdvice()
  const number = String(run.number)
  const ended = hasEnded(run)
  const logged = Boolean(run.logged?.alone) // An external program logged this run, so Weir cannot rerun it.
  const canClone = !logged && !run.fork?.inspects
  const canRetry = ended && !logged && run.state !== 'succeeded'
  const parameters = { run: number }
  const clone = () => navigate(`/new?like=${number}`)
  const deployment = explanation?.advice?.find((advice) => advice.kind === 'deploy' && advice.request)

  useShortcuts({
    ...(canRetry ? { r: { description: 'Retry run', run: () => retry.mutate({ parameters }) } } : {}),
    ...(ended && canClone ? { e: { description: 'Rerun with different parameters', run: onChange } } : {}),
    t: { description: 'Edit tags and note', run: onLabel },
  })

  let main = canClone && (
    <Button kind="full" onClick={clone} title={`weir submit --from-run ${number}`}>
      Clone
    </Button>
  )
  if (canRetry)
    main = (
      <Button
        kind="full"
        onClick={() => retry.mutate({ parameters })}
        busy={retry.isPending && 'Starting…'}
        title={`weir run retry ${number}`}
      >
        Retry
      </Button>
    )
  else if (!ended)
    main = (
      <Button
        kind="full"
        onClick={() => cancel.mutate({ parameters })}
        busy={(cancel.isPending || run.cancelling) && 'Canceling…'}
        title={`weir run cancel ${number}`}
      >
        Cancel run
      </Button>
    )
  else if (deployment)
    main = (
      <Button kind="full" onClick={() => deploy.mutate(deployment)} busy={deploy.isPending && 'Deploying…'} title={deployment.command}>
        Deploy
      </Button>
    )
  const items = [
    ...(ended && canClone ? [{ label: 'Rerun with different parameters…', shortcut: 'e', onClick: onChange }] : []),
    ...(canClone ? [{ label: 'Clone', title: `weir submit --from-run ${number}`, onClick: clone }] : []),
    ...(explanation?.compared_with
      ? [
          {
            label: `Compare with run ${explanation.compared_with}`,
            title: `weir run compare ${number} ${explanation.compared_with}`,
            onClick: () => navigate(`/compare?runs=${number},${explanation.compared_with}`),
          },
        ]
      : []),
    { label: 'Edit tags and note…', title: `weir run tag ${number} team=ads`, shortcut: 't', onClick: onLabel },
  ]
  const error = cancel.error ?? retry.error ?? deploy.error
  return {
    actions: (
      <>
        {main}
        <Menu items={items} />
      </>
    ),
    problem: error && <Notice kind="error">{error.message}</Notice>,
  }
}
