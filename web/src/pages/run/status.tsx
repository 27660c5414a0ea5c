// The status panel at the top of a run's page: why it failed or is waiting, its progress, and its result.
import { useState } from 'react'
import { Link } from 'wouter'
import { RunSpark } from '../../chart'
import { Button, Command, Figure, formatDuration, formatNumber, Notice } from '../../ui'
import { adviceLink, useAdvice } from './advice'
import { useDiscardGuard } from './discard'
import { renderLine } from './log/ansi'
import type { Advice, Explanation } from './types'

export function RunStatus({ explanation, onChange }: { explanation: Explanation; onChange?: () => void }) {
  const { sentence = '', step = '', cause } = explanation
  const named = step && sentence.startsWith(step)
  return (
    <section className="run-status" data-state={explanation.state} aria-label="Run status">
      <p className="run-sentence">
        {named ? <strong>{step}</strong> : null}
        {named ? sentence.slice(step.length) : sentence}
      </p>
      {cause && <Evidence explanation={explanation} />}
      {explanation.headway?.map((progress) => (
        <Progress key={progress.step} progress={progress} run={String(explanation.number)} alone={explanation.headway?.length === 1} />
      ))}
      {explanation.waits
        ?.filter((wait) => !sentence.includes(wait.reason ?? ''))
        .map((wait) => (
          <p key={wait.step} className="faint">
            {wait.step}: {wait.reason}
          </p>
        ))}
      {explanation.outcome && <Outcome outcome={explanation.outcome} />}
      <AdviceList
        list={(explanation.advice ?? []).filter(({ kind }) => kind !== 'approval')} // PendingApprovals has the buttons.
        run={explanation.number ?? 0}
        model={explanation.outcome?.models?.[0]?.model}
        onChange={onChange}
      />
    </section>
  )
}

/** Evidence has the last log lines before a failure and highlights the root cause. It starts closed, because it repeats the error. */
function Evidence({ explanation }: { explanation: Explanation }) {
  const { lines = [], guilty: causeIndex = -1, run, step = '' } = explanation.cause ?? {}
  if (lines.length === 0) return null
  const href = (number?: number) =>
    adviceLink({ kind: 'log', step, line: number, run: run || explanation.number }, explanation.number ?? 0) ??
    `/runs/${explanation.number}`
  return (
    <details className="run-excerpt">
      <summary>Log lines before the failure</summary>
      <ol className="run-evidence" aria-label="Log lines before the failure">
        {lines.map((line, i) => (
          <li key={line.number} data-root-cause={i === causeIndex || undefined}>
            <Link className="run-line" href={href(line.number)} title={`Open the log at line ${line.number}`}>
              {line.number}
            </Link>
            <span className="run-line-text">
              {i === causeIndex && <span className="sr-only">Cause of the failure: </span>}
              {renderLine(line.text ?? '')}
            </span>
          </li>
        ))}
      </ol>
    </details>
  )
}

export function Progress({ progress, run, alone }: { progress: NonNullable<Explanation['headway']>[number]; run: string; alone: boolean }) {
  const { done = 0, total = 0, unit = '' } = progress
  const loss = typeof progress.loss === 'number' ? progress.loss : undefined
  return (
    <div className="run-progress">
      {!alone && <strong>{progress.step}</strong>}
      {total > 0 && (
        <>
          <progress value={done} max={total} aria-label={`${progress.step}: ${unit}`} />
          <span>
            {formatNumber(done)} of {formatNumber(total)} {unit}
          </span>
        </>
      )}
      {Boolean(progress.seconds_left) && <span>{formatDuration(1000 * Number(progress.seconds_left))} remaining</span>}
      {Boolean(progress.speed) && (
        <span>
          {formatNumber(Number(Number(progress.speed).toPrecision(3)))} {progress.speed_unit}
        </span>
      )}
      {loss !== undefined && (
        <span className="run-loss">
          loss <Figure value={loss} /> <RunSpark run={run} metric="loss" />
        </span>
      )}
      {progress.score_name && (
        <span>
          {progress.score_name} <Figure value={Number(progress.score)} />, best <Figure value={Number(progress.best_score)} />
        </span>
      )}
    </div>
  )
}

/** Outcome shows the run's primary metric, its value in the earlier run, and the exported models. */
function Outcome({ outcome }: { outcome: NonNullable<Explanation['outcome']> }) {
  const { metric, value, earlier_run, earlier_value, models = [] } = outcome
  if (!earlier_run && models.length === 0) return null
  return (
    <dl className="run-outcome">
      {metric && (
        <div>
          <dt>{metric}</dt>
          <dd>
            <Figure value={Number(value)} />
          </dd>
        </div>
      )}
      {Boolean(earlier_run) && (
        <div>
          <dt>
            <Link href={`/runs/${earlier_run}`}>
              {metric} in run {earlier_run}
            </Link>
          </dt>
          <dd>
            <Figure value={Number(earlier_value)} />
          </dd>
        </div>
      )}
      {models.map((exported) => (
        <div key={`${exported.model}@${exported.version}`}>
          <dt>
            {exported.deployments?.length ? 'model, deployed as ' : 'model (not deployed)'}
            {exported.deployments?.map((name, i) => (
              <span key={name}>
                {i > 0 && ', '}
                <Link href={`/serving/${name}`}>{name}</Link>
              </span>
            ))}
          </dt>
          <dd>
            <Link href={`/models/${exported.model}?version=${exported.version}`}>
              {exported.model}@{exported.version}
            </Link>
          </dd>
        </div>
      ))}
    </dl>
  )
}

interface AdviceListProps {
  list: Advice[]
  run: number
  model?: string
  onChange?: () => void
}

/**
 * AdviceList shows suggested actions as buttons, followed by the CLI command of the hovered one. Advice that the
 * console cannot carry out is shown as text.
 */
function AdviceList({ list, run, model, onChange }: AdviceListProps) {
  const [hovered, setHovered] = useState(0)
  const apply = useAdvice()
  const guard = useDiscardGuard()
  const follow = (advice: Advice) => {
    const send = () => apply.mutate(advice)
    const retried = advice.request?.path?.match(/\/runs\/(\d+)\/retry$/)?.[1]
    if (retried) guard.check({ run: retried, body: advice.request?.body ?? {}, send })
    else send()
  }
  // The page header already has buttons to cancel the run and to retry it unchanged.
  const isInHeader = (advice: Advice) =>
    (advice.kind === 'retry' || (advice.kind === 'cancel' && !advice.run)) && Object.keys(advice.request?.body ?? {}).length === 0
  const buttons = list.filter((advice) => (advice.request || adviceLink(advice, run, model)) && !isInHeader(advice))
  const explanation = list.filter((advice) => !buttons.includes(advice) && !isInHeader(advice))
  const command = buttons[Math.min(hovered, buttons.length - 1)]?.command
  return (
    <>
      {explanation.map((advice) => (
        <p key={advice.text} className="run-manual-advice">
          {advice.text}
          {advice.command && <Command line={advice.command} />}
        </p>
      ))}
      <div className="run-advice">
        {buttons.map((advice, i) => {
          const href = adviceLink(advice, run, model)
          return (
            // biome-ignore lint/a11y/noStaticElementInteractions: the inner button is the control; these handlers only show its command
            <span key={`${advice.kind} ${advice.text}`} onPointerEnter={() => setHovered(i)} onFocus={() => setHovered(i)}>
              <Button
                href={href}
                onClick={href ? undefined : () => follow(advice)}
                busy={apply.isPending && apply.variables === advice && 'Submitting…'}
              >
                {advice.text}
              </Button>
            </span>
          )
        })}
        {explanation.some((advice) => advice.kind === 'submit') && <Button href={`/new?like=${run}`}>Edit workflow</Button>}
        {onChange && <Button onClick={onChange}>Change parameters…</Button>}
        {command && <Command line={command} />}
      </div>
      {guard.notice}
      {apply.error && <Notice kind="error">{apply.error.message}</Notice>}
    </>
  )
}
