// Forks of a training job: where a run leaves its parent, and the form that starts one.
import { type FormEvent, useState } from 'react'
import { Link, useLocation } from 'wouter'
import { useCaller, usePost } from '../../api'
import { Button, Command, Dialog, formatNumber, Notice } from '../../ui'
import { parseValue, shellQuote } from './rerun'
import type { Fork, Run, Step } from './types'

const trains = (step: Step) => (step.operator === 'train' || step.operator === 'replicate' || step.reproducible) && !step.children

/** canRewind reports whether to offer forks and inspections of a step. The server refuses the remaining cases with a reason. */
export const canRewind = (run: Run, step: Step) =>
  trains(step) && !run.fork?.inspects && !(step.config as { model?: { trees?: object } } | undefined)?.model?.trees

/** Job identifies the training job that is forked or examined. */
export interface Job {
  /** The run's number. */
  run: string
  team: string
  step: string
  /** A custom loop has its own optimizer and loads its own records. */
  customLoop: boolean
  /** A reproducible command has no settings for its training, and its records cannot be examined. */
  script: boolean
  /** The arguments that select the job in a command. */
  args: string
}

/** jobOf returns the job of a run's step. For an inspection, that is the job that it examines. */
export function jobOf(run: Run, step: string): Job {
  const inspects = run.fork?.inspects
  const number = String(inspects ? run.fork?.number : run.number)
  const isOnlyJob = !inspects && run.steps?.filter(trains).length === 1 // An inspection lacks the other steps of its parent.
  const found = run.steps?.find((item) => item.name === step)
  return {
    run: number,
    team: run.team || 'default',
    step,
    customLoop: found?.operator === 'replicate',
    script: found?.reproducible === true,
    args: isOnlyJob ? number : `${number} --step ${step}`,
  }
}

/** describeReplay returns how a fork reaches its step: "replays 2 steps from the checkpoint of step 100". */
export function describeReplay({ at = 0, checkpoint }: Fork): string {
  const restored = checkpoint?.committed_step ?? checkpoint?.version ?? 0
  const steps = at - restored === 1 ? '1 step' : `${formatNumber(at - restored)} steps`
  return `replays ${steps} from ${restored ? `the checkpoint of step ${formatNumber(restored)}` : 'the start'}`
}

/** ForkOrigin links a fork or an inspection to the curves of its parent. */
export function ForkOrigin({ run }: { run: Run }) {
  const { fork = {} } = run
  const { at = 0, step = '', number, inspects } = fork
  const view = inspects ? { at: String(at + 1), inspection: String(run.number) } : { with: String(run.number), smoothing: '0' }
  const query = new URLSearchParams(Object.entries({ tab: 'metrics', step, ...view }))
  const parent = <Link href={`/runs/${number}?${query}`}>run {number}</Link>
  return (
    <p className="run-origin">
      {inspects ? (
        <>
          This run examines step {formatNumber(at + 1)} of {parent}.
        </>
      ) : (
        <>
          This run is a fork of {parent} at step {formatNumber(at)}.
        </>
      )}{' '}
      It {describeReplay(fork)}.
    </p>
  )
}

interface Changes {
  skipsStep: boolean
  records: readonly number[]
  /** The values as typed, by the setting's full name. */
  settings: [string, string][]
  /** The factor of a script's learning rates, as typed. */
  scale?: string
  publish: boolean
}

/** forkCommand returns the command of a fork that differs from its parent from the training step `first` on. */
function forkCommand(job: Job, first: number, { skipsStep, records, settings, scale, publish }: Changes): string {
  return [
    `weir run fork ${job.args} --at ${first - 1}`,
    skipsStep && `--skip-steps ${first}`,
    records.length > 0 && `--skip-records ${records.join(',')}`,
    ...settings.map(([name, value]) => `--set ${name}=${shellQuote(value)}`),
    scale && `--scale-learning-rate ${scale}`,
    publish && '--publish',
  ]
    .filter(Boolean)
    .join(' ')
}

export interface ForkProps {
  job: Job
  /** The first training step that the fork changes. */
  first: number
  /** The numbers of the records that the user has chosen to skip. */
  records: readonly number[]
}

/** ForkAction is the button that opens the form. A user who may not submit runs gets the command instead. */
export function ForkAction({ job, first, records }: ForkProps) {
  const [open, setOpen] = useState(false)
  if (!useCaller().hasRole('submitter', job.team))
    return <Command line={forkCommand(job, first, { skipsStep: records.length === 0, records, settings: [], publish: false })} />
  const title = `Fork run ${job.run} before step ${formatNumber(first)}`
  return (
    <>
      <Button onClick={() => setOpen(true)}>
        {records.length === 0
          ? 'Fork before this step…'
          : `Fork without ${records.length === 1 ? '1 record' : `${records.length} records`}…`}
      </Button>
      {open && (
        <Dialog title={title} onClose={() => setOpen(false)}>
          <ForkForm job={job} first={first} records={records} onClose={() => setOpen(false)} />
        </Dialog>
      )}
    </>
  )
}

/** withoutExcerpts removes the quoted lines of the workflow from an error, because the form does not edit that text. */
const withoutExcerpts = (message: string) => message.replace(/\n *\d* \|.*/g, '')

/** settingsOf returns the settings that the form offers to change. */
function settingsOf(job: Job): string[] {
  if (job.script) return []
  return job.customLoop ? ['clip_norm'] : ['optimizer.learning_rate', 'clip_norm']
}

function ForkForm({ job, first, records, onClose }: ForkProps & { onClose: () => void }) {
  const [, navigate] = useLocation()
  const submit = usePost('/runs')
  const [skipsStep, setSkipsStep] = useState(false)
  const [skipsRecords, setSkipsRecords] = useState(true)
  const [publish, setPublish] = useState(false)
  const [typed, setTyped] = useState<Record<string, string>>({})
  const [scale, setScale] = useState('')
  const names = settingsOf(job)
  const changes: Changes = {
    skipsStep,
    records: skipsRecords ? records : [],
    settings: names.flatMap((name) => {
      const value = typed[name]?.trim().replace(/^\./, '0.') // JSON requires the zero.
      return value ? [[`${job.step}.${name}`, value]] : []
    }),
    scale,
    publish,
  }

  const start = (event: FormEvent) => {
    event.preventDefault()
    const skip_steps = skipsStep ? [{ first, last: first }] : []
    const scale_learning_rate = scale ? Number(scale) : undefined
    const fork = {
      run: job.run,
      step: job.step,
      at: first - 1,
      skip_steps,
      skip_records: [...changes.records],
      scale_learning_rate,
      publish,
    }
    const settings = Object.fromEntries(changes.settings.map(([name, value]) => [name, parseValue(value)]))
    submit.mutate({ body: { fork, settings }, team: job.team }, { onSuccess: ({ run }) => navigate(`/runs/${run?.number}`) })
  }
  const checkbox = (label: string, checked: boolean, onChange: (checked: boolean) => void) => (
    <label className="run-choice">
      <input type="checkbox" checked={checked} onChange={(event) => onChange(event.target.checked)} />
      <span>{label}</span>
    </label>
  )
  return (
    <form className="run-form run-fork" onSubmit={start} onChange={() => submit.isError && submit.reset()}>
      <p>
        {first > 1 && `A new run keeps the training steps up to ${formatNumber(first - 1)}. `}
        Changes apply from step {formatNumber(first)} on.
      </p>
      {records.length > 0 &&
        checkbox(`Skip ${records.length === 1 ? 'record' : 'records'} ${records.join(', ')}`, skipsRecords, setSkipsRecords)}
      {checkbox(`Skip all records of step ${formatNumber(first)}`, skipsStep, setSkipsStep)}
      {job.script && (
        <label>
          <span>Multiply learning rates by</span>
          <input type="number" min={1e-12} step="any" placeholder="1" value={scale} onChange={(event) => setScale(event.target.value)} />
        </label>
      )}
      {names.map((name) => (
        <label key={name}>
          <span>{name}</span>
          <input
            inputMode="decimal"
            placeholder="unchanged"
            value={typed[name] ?? ''}
            data-changed={typed[name] || undefined}
            onChange={(event) => setTyped({ ...typed, [name]: event.target.value })}
          />
        </label>
      ))}
      {checkbox('Publish: also run the export, deploy and alias steps', publish, setPublish)}
      {submit.error && <Notice kind="error">{withoutExcerpts(submit.error.message)}</Notice>}
      <p className="run-advice">
        <Button kind="full" submit busy={submit.isPending && 'Starting…'}>
          Start fork
        </Button>
        <Button onClick={onClose}>Cancel</Button>
      </p>
      <Command line={forkCommand(job, first, changes)} />
    </form>
  )
}
