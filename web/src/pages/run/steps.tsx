// A Gantt chart of a run's steps, which shows their order, duration and result on one time axis.

import { type CSSProperties, useEffect, useState } from 'react'
import { Link } from 'wouter'
import { formatDuration, formatNumber, MiddleEllipsis, Notice, StateMark, stateLabel } from '../../ui'
import { Axis, type Span } from './axis'
import { orderedSteps } from './dependencies'
import { type Item, LoopItems } from './items'
import { Segments } from './segments'
import type { Run, Step, Times } from './types'

export interface StepsProps {
  run: Run
  times?: Times
  /** When times was fetched, by the browser's clock. */
  fetchedAt: number
  selected: string
  onSelect: (step: string) => void
}

export function Steps({ run, times, fetchedAt, selected, onSelect }: StepsProps) {
  const isActive = run.state === 'running' || run.state === 'pending'
  const now = useNow(isActive)
  const axis = times?.begin ? new Axis(times, isActive ? Math.max(0, now - fetchedAt) : 0) : undefined
  const steps = orderedSteps(run, times)
  const longestName = Math.max(0, ...steps.map(({ name = '' }) => name.length))
  return (
    <section className="run-steps" aria-label="Steps" style={{ '--name': `min(${Math.max(8, longestName)}ch, 50%)` } as CSSProperties}>
      <ul>
        {steps.map((step) => {
          const timing = times?.steps?.find((item) => item.step === step.name)
          const { name = '', state } = step
          const open = selected === name
          const isExplained = run.state === 'failed' && run.failure?.step === name && !step.children
          const shown = isExplained ? { ...step, reason: '' } : step // The status panel has the error.
          return (
            <li key={name}>
              <button
                className="run-step"
                type="button"
                aria-pressed={open}
                onClick={() => onSelect(open ? '' : name)}
                title={step.reason || stateLabel(state ?? '')}
              >
                <StateMark state={state} />
                <MiddleEllipsis text={name} />
                {axis && timing && !step.reused_from ? (
                  <Bars spans={timing.spans ?? []} marks={timing.marks ?? []} axis={axis} state={state} />
                ) : (
                  <Idle step={shown} />
                )}
                <span className="run-length">
                  {axis &&
                    timing?.spans?.some((span) => span.what === 'worked') &&
                    !step.reused_from &&
                    formatDuration(activeTime(timing.spans ?? [], axis))}
                </span>
              </button>
              {open && <Detail run={run.id ?? ''} step={shown} />}
              {open && <Segments step={step} run={run.number} />}
            </li>
          )
        })}
      </ul>
      {axis && (
        <p className="run-axis faint" aria-hidden>
          <span>0</span>
          <span>{formatDuration(axis.length)}</span>
        </p>
      )}
      {!isActive && times?.summary && <p className="faint">{times.summary}</p>}
      {steps
        .filter((step) => step.ledger?.summary)
        .map((step) => (
          <p key={step.name} className="faint">
            {step.name}: {step.ledger?.summary}
            {step.verdict && (
              <>
                {'. '}
                <Link href={`/runs/${run.number}?tab=profile`}>Why is it slow?</Link>
              </>
            )}
          </p>
        ))}
      {steps.map((step) => (
        <Replay key={step.name} step={step} />
      ))}
    </section>
  )
}

/** Replay shows how the training steps that a job has repeated compare with their records. */
function Replay({ step: { name, replay } }: { step: Step }) {
  const verified = Number(replay?.verified_steps ?? 0)
  return (
    <>
      {verified > 0 && (
        <p className="faint">
          {name}: {formatNumber(verified)} repeated {verified === 1 ? 'step' : 'steps'} verified against the recorded losses
        </p>
      )}
      {replay?.difference && <Notice>{`${name} differs from its record: ${replay.difference.message}`}</Notice>}
    </>
  )
}

/** useNow returns the current time, updated every second while ticking is true. */
function useNow(ticking: boolean): number {
  const [now, setNow] = useState(Date.now())
  useEffect(() => {
    if (!ticking) return
    const timer = setInterval(() => setNow(Date.now()), 1000)
    return () => clearInterval(timer)
  }, [ticking])
  return now
}

/** activeTime returns the total duration of a step's attempts, in milliseconds. */
function activeTime(spans: Span[], axis: Axis): number {
  let sum = 0
  for (const span of spans) if (span.what === 'worked') sum += (axis.share(span.end) - axis.share(span.begin)) * axis.length
  return sum
}

const percent = (share: number) => `${(100 * share).toFixed(3)}%`

function Bars({
  spans,
  marks,
  axis,
  state,
}: {
  spans: Span[]
  marks: { time?: string; what?: string; text?: string }[]
  axis: Axis
  state?: string
}) {
  const attempts = spans.filter((span) => span.what === 'worked')
  return (
    <span className="run-bars" role="img" aria-label={describeAttempts(attempts, state)}>
      {axis.gapPositions().map((share) => (
        <i key={share} className="run-gap" style={{ left: percent(share) }} title="The run stopped here and was retried later" />
      ))}
      {spans.map((span) => (
        <i
          key={span.begin}
          className="run-bar"
          data-what={span.what}
          data-result={span.what === 'worked' ? span.result || 'running' : undefined}
          title={describeSpan(span, attempts.length)}
          style={{ left: percent(axis.share(span.begin)), width: percent(axis.share(span.end) - axis.share(span.begin)) }}
        />
      ))}
      {marks
        .filter((mark) => mark.what === 'lost' && !spans.some((span) => span.end === mark.time)) // The end of an attempt is already visible.
        .map((mark) => (
          <i key={mark.time} className="run-notch" style={{ left: percent(axis.share(mark.time)) }} title={mark.text} />
        ))}
    </span>
  )
}

function describeSpan(span: Span, attempts: number): string {
  const took = span.end ? formatDuration(Date.parse(span.end) - Date.parse(span.begin ?? '')) : ''
  if (span.what === 'waited') return took ? `waited ${took}` : 'waiting'
  const which = attempts > 1 ? `attempt ${span.attempt}: ` : ''
  return `${which}${span.result || 'running'}${took && ` after ${took}`}${span.reason ? `: ${span.reason}` : ''}`
}

function describeAttempts(attempts: Span[], state = ''): string {
  return attempts.length > 1 ? `${stateLabel(state)}, ${attempts.length} attempts` : stateLabel(state)
}

function Idle({ step }: { step: Step }) {
  const label = step.reused_from
    ? `cached from run ${step.reused_from.split('/')[0]}`
    : step.state === 'waiting' && step.needs?.length
      ? `waiting for ${step.needs.join(', ')}`
      : (step.state !== 'skipped' && step.reason) || stateLabel(step.state ?? '')
  return <span className="run-idle faint">{label}</span>
}

/** Detail shows the reason for a step's state, the run whose outputs it reused, and its child runs. */
function Detail({ run, step }: { run: string; step: Step }) {
  const isLarge = Boolean(step.children?.pages)
  const children = isLarge ? [] : (step.children?.list ?? [])
  const best = bestOf(step.children)
  const [number, name] = (step.reused_from ?? '').split('/')
  return (
    <div className="run-detail">
      {step.reason && <p>{step.reason}</p>}
      {number && (
        <p>
          Cached: this step reused the outputs of <Link href={`/runs/${number}?step=${name}`}>run {number}</Link>.
        </p>
      )}
      {isLarge && (
        <LoopItems run={run} step={step} render={(item) => <LargeItem key={item.index ?? 0} step={step} item={item} best={best} />} />
      )}
      {children.length > 0 && (
        <ul>
          {children.map((child, i) => (
            // biome-ignore lint/suspicious/noArrayIndexKey: the order of the child runs is stable
            <li className="run-child" key={i} data-best={child === best || undefined} title={child === best ? 'Best run' : undefined}>
              <StateMark state={child.pruned ? 'pruned' : child.state} />
              {child.number ? <Link href={`/runs/${child.number}`}>run {child.number}</Link> : <span className="faint">not started</span>}
              <MiddleEllipsis text={formatLoopValue(child.each)} />
              <span className="run-length" title={child.reason}>
                {child.pruned ? 'pruned' : step.children?.score && score(child.outputs?.[step.children.score])}
              </span>
            </li>
          ))}
        </ul>
      )}
    </div>
  )
}

/** Trials lists the trials of a search, the best first. */
export function Trials({ run, step }: { run: string; step: Step }) {
  const { list = [], score: name = '', best } = step.children ?? {}
  const merit = (child: Item) => (Number(child.outputs?.[name]) || 0) * (best === 'lowest' ? -1 : 1)
  const isScored = (child: Item) => Number(child.state === 'succeeded' && !child.pruned)
  const ranked = [...list].sort((a, b) => isScored(b) - isScored(a) || (b.round ?? 0) - (a.round ?? 0) || merit(b) - merit(a))
  return (
    <section className="run-trials" aria-label={`Trials of ${step.name}`}>
      <p>
        {step.name}, by {best} {name}. <Link href={`/compare?runs=${run}`}>Compare the trials</Link>
      </p>
      <Detail run={run} step={step.children?.pages ? step : { ...step, children: { ...step.children, list: ranked } }} />
    </section>
  )
}

/** LargeItem is a row of a large loop. It shows why the item failed, because the run's events omit most failures. */
function LargeItem({ step, item, best }: { step: Step; item: Item; best?: Item }) {
  return (
    <li className="run-child" data-large data-best={(best && best.run_id === item.run_id) || undefined}>
      <StateMark state={item.state} />
      {item.number ? <Link href={`/runs/${item.number}`}>run {item.number}</Link> : <span className="faint">not started</span>}
      <MiddleEllipsis text={[formatLoopValue(item.each), item.reason].filter(Boolean).join(': ')} />
      <span className="run-length">{step.children?.score && score(item.outputs?.[step.children.score])}</span>
    </li>
  )
}

type Child = NonNullable<NonNullable<Step['children']>['list']>[number]

/** meanScore returns the score by which a sweep ranks a child run: in a cross-validation, the mean over its candidate's folds. */
export function meanScore(children: Step['children'], child: Child): number {
  const { list = [], score = '' } = children ?? {}
  const folds = child.candidate ? list.filter((other) => other.candidate === child.candidate) : [child]
  const scores = folds.map((fold) => (fold.state === 'succeeded' ? Number(fold.outputs?.[score]) : Number.NaN))
  return scores.reduce((sum, value) => sum + value, 0) / scores.length
}

/** bestOf returns the child run that a sweep selected: the best of its last round, or the first of them in a tie. */
export function bestOf(children: Step['children']) {
  const { list = [], best } = children ?? {}
  if (!best) return undefined
  const last = Math.max(0, ...list.map((child) => child.round ?? 0))
  const merit = (child: Child) => meanScore(children, child) * (best === 'lowest' ? -1 : 1)
  const scored = list.filter((child) => (child.round ?? 0) === last && !Number.isNaN(merit(child)))
  return scored.reduce<Child | undefined>((top, child) => (top && merit(top) >= merit(child) ? top : child), undefined)
}

function score(value: unknown): string {
  return typeof value === 'number' ? formatNumber(value) : ''
}

/** formatLoopValue formats a child run's JSON loop value: "rate=0.1, units=64". */
export function formatLoopValue(json = ''): string {
  if (!json) return ''
  const value: unknown = JSON.parse(json)
  if (typeof value !== 'object' || value === null || Array.isArray(value)) return typeof value === 'string' ? value : json
  return Object.entries(value)
    .map(([name, item]) => `${name}=${typeof item === 'string' ? item : JSON.stringify(item)}`)
    .join(', ')
}
