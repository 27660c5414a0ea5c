// What Weir has verified about the restarts of reproducible scripts.
import { Notice, StateMark } from '../../ui'
import type { Run, Step } from './types'

const shownVerdicts = 3

/** Verdicts shows why a step is not exact, and the warnings and the latest verdicts of each reproducible command. */
export function Verdicts({ run }: { run: Run }) {
  return run.steps?.filter((step) => step.reproducible || step.not_exact).map((step) => <StepVerdicts key={step.name} step={step} />)
}

function StepVerdicts({ step }: { step: Step }) {
  const notExact = step.not_exact?.message
  const difference = notExact ? undefined : step.replay?.difference?.message // Runs of release 1.1.0 have no mark.
  const latest = (step.verdicts ?? []).filter(({ message }) => message !== difference).slice(-shownVerdicts)
  const isVerified = !notExact && !difference && (step.verdicts ?? []).every(({ kind }) => kind === 'verified')
  return (
    <>
      {notExact && <Notice kind="error">{`The result of ${step.name} is not exact: ${notExact}.`}</Notice>}
      {difference && <Notice kind="error">{`The result of ${step.name} is not that of an uninterrupted run: it ${difference}.`}</Notice>}
      {[...new Set(step.notes)].map((note) => (
        <Notice key={note}>{`${step.name}: ${note}.`}</Notice>
      ))}
      {latest.length > 0 && (
        <section className="run-verdicts" aria-label={`Verdicts of ${step.name}`}>
          <StateMark state={isVerified ? 'succeeded' : 'warning'} />
          <div>
            <b>{isVerified ? 'Verified' : 'Not fully verified'}</b>
            {latest.map(({ attempt = 1, incarnation, message }) => (
              <p key={`${attempt} ${incarnation} ${message}`}>
                {step.name}, {attempt > 1 && `attempt ${attempt}, `}start {incarnation}: {message}.
              </p>
            ))}
          </div>
        </section>
      )}
    </>
  )
}
