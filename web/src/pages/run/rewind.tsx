// The training step that is selected on a run's curves, and the marks for it, for spikes and for forks.
import { useQueries } from '@tanstack/react-query'
import { type FormEvent, useMemo } from 'react'
import { Link } from 'wouter'
import { type ApiResponse, get, useCaller, useGet, usePost } from '../../api'
import type { Mark } from '../../chart'
import { Button, Command, formatNumber, Notice, Skeleton, useParameter } from '../../ui'
import { describeReplay, ForkAction, type Job, jobOf } from './fork'
import { InspectionResult } from './inspection'
import { Progress } from './status'
import { hasEnded, type Run, type Step } from './types'

/** spikesOf returns the spikes of a training job, in ascending order. The step lists the first ones, and the run keeps its latest events. */
export function spikesOf(run: Run, job?: Step & { spikes?: { step?: number }[] }): Mark[] {
  const events = (run.events ?? []).filter((event) => String(event.kind) === 'spike' && event.step === job?.name)
  const messages = new Map(job?.spikes?.map(({ step = 0 }) => [step, 'spike']))
  for (const { version = 0, message = '' } of events) messages.set(version, message)
  return [...messages].map(([at, message]): Mark => ({ at, kind: 'spike', message })).sort((a, b) => a.at - b.at)
}

const runsOf = (results: { data?: ApiResponse<'/runs/{run}'> }[]) => results.flatMap(({ data }) => data?.run ?? [])

/** useRewindMarks returns marks for a job's spikes, the selected step, and the forks of this run and of those overlaid. */
export function useRewindMarks(run: Run, job: Step | undefined, overlaid: readonly string[], selected?: number): Mark[] {
  const others = useQueries({
    queries: overlaid.map((name) => ({ queryKey: ['/runs/{run}', { run: name }], queryFn: () => get('/runs/{run}', { run: name }) })),
    combine: runsOf,
  })
  return useMemo(() => {
    const marks = spikesOf(run, job)
    for (const { fork, number } of [run, ...others.filter((other) => other.fork?.run === run.id)])
      if (fork && !fork.inspects && fork.step === job?.name)
        marks.push({ at: fork.at ?? 0, kind: 'fork', message: `run ${number} forks from run ${fork.number}` })
    if (selected) marks.push({ at: selected, kind: 'selected', message: 'selected' })
    return marks
  }, [run, job, others, selected])
}

export interface SelectedStepProps {
  run: Run
  job: Step
  at?: number
  onSelect: (at?: number) => void
}

/** SelectedStep lets the user select a training step by number or from the spikes, and then examine it or fork the job. */
export function SelectedStep({ run, job, at, onSelect }: SelectedStepProps) {
  const spikes = spikesOf(run, job)
  const onSubmit = (event: FormEvent<HTMLFormElement>) => {
    event.preventDefault()
    onSelect(Number(new FormData(event.currentTarget).get('at')) || undefined)
  }
  return (
    <section className="metrics-step" data-selected={at} aria-label="Selected step">
      <form className="chart-tools" onSubmit={onSubmit}>
        <label>
          Step
          <input key={at} name="at" type="number" min={1} defaultValue={at} />
        </label>
        {at ? (
          <Button kind="quiet" onClick={() => onSelect(undefined)}>
            Clear
          </Button>
        ) : (
          <span className="faint">
            Click a curve or enter a step to {job.reproducible ? 'debug it' : 'see its records'} or to fork the run.
          </span>
        )}
      </form>
      {spikes.length > 0 && (
        <p className="metrics-spikes">
          Spikes:
          {spikes.map((spike) => (
            <Button key={spike.at} kind="quiet" title={spike.message} onClick={() => onSelect(spike.at)}>
              step {formatNumber(spike.at)}
            </Button>
          ))}
        </p>
      )}
      {at && <StepActions key={`${job.name} ${at}`} parent={run} job={jobOf(run, job.name ?? '')} at={at} />}
    </section>
  )
}

function StepActions({ parent, job, at }: { parent: Run; job: Job; at: number }) {
  const canSubmit = useCaller().hasRole('submitter', job.team)
  const submit = usePost('/runs')
  const [number, setNumber] = useParameter('inspection')
  const { data, isLoading } = useGet('/runs/{run}', { run: number }, { enabled: number !== '' })
  const { fork } = data?.run ?? {}
  // The URL may still name the inspection of a step that was selected earlier.
  const replay = fork?.inspects && fork.run === parent.id && fork.step === job.step && (fork.at ?? 0) === at - 1 ? data?.run : undefined
  const examine = () =>
    submit.mutate(
      { body: { fork: { run: job.run, step: job.step, at: at - 1, inspect: true } }, team: job.team },
      { onSuccess: ({ run }) => setNumber(String(run?.number)) },
    )
  if (job.script)
    return (
      <div className="run-advice">
        <Command line={`weir run debug ${job.run} ${job.step} --at ${at}`} />
        <ForkAction job={job} first={at} records={[]} />
      </div>
    )
  if (isLoading) return <Skeleton rows={2} />
  return (
    <>
      {replay && <Replay run={replay} />}
      {replay?.state === 'succeeded' ? (
        <InspectionResult run={replay} />
      ) : (
        <div className="run-advice">
          {canSubmit && (!replay || hasEnded(replay)) && (
            <Button onClick={examine} busy={submit.isPending && 'Starting…'} title="Starts a run that replays the job up to this step">
              Examine records
            </Button>
          )}
          {!replay && <Command line={`weir run records ${job.args} --at ${at}`} />}
          <ForkAction job={job} first={at} records={[]} />
        </div>
      )}
      {submit.error && <Notice kind="error">{submit.error.message}</Notice>}
    </>
  )
}

/** Replay shows how far an inspection has come, or why it has no result. */
function Replay({ run }: { run: Run }) {
  const number = String(run.number)
  const isActive = !hasEnded(run)
  const { data } = useGet('/runs/{run}/cause', { run: number }, { enabled: run.state !== 'succeeded', pollMs: isActive ? 2000 : undefined })
  const progress = data?.headway?.find((item) => item.step === run.fork?.step)
  return (
    <div role="status">
      <p>
        <Link href={`/runs/${number}`}>Run {number}</Link> {describeReplay(run.fork ?? {})}. {isActive && !progress && data?.sentence}
      </p>
      {isActive && progress && (
        <Progress progress={{ done: progress.done, unit: progress.unit, total: progress.total }} run={number} alone />
      )}
      {!isActive && run.state !== 'succeeded' && data && <Notice kind="error">{data.sentence}</Notice>}
    </div>
  )
}
