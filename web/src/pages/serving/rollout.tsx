import { useState } from 'react'
import type { Schemas } from '../../api'
import { Swatch } from '../../chart'
import { formatNumber, formatPercent, StateMark } from '../../ui'
import { ActionButton } from './action'
import { keyOf, paintsFor, toNumber, versionName } from './format'

type DeploymentSummary = Schemas['ShowDeploymentResponse']
type Comparison = Schemas['TrialComparison']

/** Rollout shows a rollout's traffic split and results, with buttons to promote or roll back the candidate. */
export function Rollout({ summary }: { summary: DeploymentSummary }) {
  const { deployment, trial: rollout, versions = [] } = summary
  const name = deployment?.name ?? ''
  const candidate = versions.find((v, i) => i > 0 || v.shadow)
  if (!rollout || !candidate) return null
  const next = `version ${candidate.version}`
  // The results so far determine which button is the primary one.
  const outcome = rollout.comparison?.outcome
  const isWorse = outcome === 'worse' || rollout.conditions?.some((c) => c.state === 'broken')
  const isUndecided = rollout.kind === 'test' && outcome !== 'better' && outcome !== 'equal'
  return (
    <section aria-label="Rollout">
      <h2>Rollout of {next}</h2>
      <div className="serving-rollout">
        <div>
          <Split name={name} versions={versions} />
          {rollout.kind === 'canary' && <Steps steps={(rollout.steps ?? []).map(toNumber)} current={rollout.step ?? 0} />}
          {rollout.comparison && <Interval comparison={rollout.comparison} />}
          {rollout.checks && <p className="serving-verdict">{rollout.checks}</p>}
          {summary.verdict && <p className="serving-verdict">{summary.verdict}</p>}
        </div>
        <div>
          {(rollout.conditions?.length ?? 0) > 0 && (
            <ul className="serving-conditions" aria-label="Conditions for the next canary step">
              {rollout.conditions?.map((c) => (
                <li key={c.text}>
                  <StateMark state={marks[c.state ?? '']} title={conditionTitles[c.state ?? ''] ?? c.state} /> {c.text}
                </li>
              ))}
            </ul>
          )}
          <ActionButton
            kind={isWorse || isUndecided ? 'plain' : 'full'}
            deployment={name}
            action="promote"
            label={`Promote ${next}`}
            busy="Promoting…"
            command={`weir deployment promote ${name}`}
          />
          <ActionButton
            deployment={name}
            kind={isWorse ? 'full' : 'plain'}
            action="rollback"
            label="Roll back"
            busy="Rolling back…"
            command={`weir deployment rollback ${name}`}
          />
          {rollout.kind !== 'shadow' && <Traffic name={name} current={toNumber(candidate.share)} />}
        </div>
      </div>
    </section>
  )
}

const marks: Record<string, string> = { holds: 'succeeded', waits: 'waiting', broken: 'failed' }
const conditionTitles: Record<string, string> = { holds: 'met', waits: 'pending', broken: 'violated' }

/** Split shows the traffic split as a stacked bar. */
function Split({ name, versions }: { name: string; versions: Schemas['VersionFigures'][] }) {
  const paints = paintsFor(versions)
  return (
    <div className="serving-split">
      {versions.map((v) => {
        const paint = paints.get(keyOf(v))
        return (
          <div key={keyOf(v)} style={{ flexGrow: Math.max(toNumber(v.share), 0.02) }}>
            <i style={{ background: paint?.color, opacity: v.shadow ? 0.4 : 1 }} />
            <span>
              {paint && <Swatch paint={paint} />} {versionName({ ...v, shadow: false }, name)}: {formatPercent(toNumber(v.share))}{' '}
              {v.shadow ? 'mirrored' : 'of traffic'}
            </span>
          </div>
        )
      })}
    </div>
  )
}

/** Steps shows a canary's traffic steps and marks the current one. */
function Steps({ steps, current }: { steps: number[]; current: number }) {
  return (
    <ol className="serving-steps" aria-label="Canary steps">
      {[...steps, 1].map((step, i) => (
        <li key={step} aria-current={i === current ? 'step' : undefined} data-done={i < current}>
          {formatPercent(step)}
        </li>
      ))}
    </ol>
  )
}

/** Interval plots the confidence interval of an A/B test's difference relative to zero. */
function Interval({ comparison: c }: { comparison: Comparison }) {
  const low = toNumber(c.low)
  const high = toNumber(c.high)
  const margin = toNumber(c.margin)
  const userCounts = `${formatNumber(c.people_before ?? 0)} users on the current version, ${formatNumber(c.people_new ?? 0)} on the candidate`
  const means = (of: Pick<Comparison, 'mean_before' | 'mean_new'>) =>
    `${formatNumber(toNumber(of.mean_before))} (current), ${formatNumber(toNumber(of.mean_new))} (candidate)`
  const hasMeans = toNumber(c.people_before) > 0 && toNumber(c.people_new) > 0
  if (!c.has_interval) {
    return (
      <p className="faint">
        {userCounts}.{hasMeans && ` Mean ${c.metric}: ${means(c)}.`}
      </p>
    )
  }
  const reach = 1.15 * Math.max(Math.abs(low), Math.abs(high), margin, 1e-9)
  const x = (value: number) => `${50 + (50 * value) / reach}%`
  const [left, right] = c.lower_is_better ? ['better', 'worse'] : ['worse', 'better']
  const signed = (value: number) => `${value > 0 ? '+' : ''}${formatNumber(value, 2)}`
  return (
    <figure className="serving-interval">
      <figcaption>
        <div>
          Mean {c.metric}: {means(c)}
        </div>
        {c.winsorized && (
          <div>
            Winsorized ({formatNumber(toNumber(c.winsorized.capped))} capped): {means(c.winsorized)}
          </div>
        )}
        {c.winsorized ? 'Winsorized difference' : 'Difference'} in {c.metric}: {signed(toNumber(c.difference))} (
        {formatPercent(toNumber(c.confidence))} confidence interval: {signed(low)} to {signed(high)})
      </figcaption>
      <div className="serving-axis" aria-hidden="true">
        {margin > 0 && <i className="margin" style={{ left: x(-margin), right: `calc(100% - ${x(margin)})` }} />}
        <i className="zero" />
        <i className="bar" data-decided={low > 0 || high < 0} style={{ left: x(low), right: `calc(100% - ${x(high)})` }} />
        <i className="point" style={{ left: x(toNumber(c.difference)) }} />
      </div>
      <div className="serving-ends faint">
        <span>← {left}</span>
        <span>{userCounts}</span>
        <span>{right} →</span>
      </div>
    </figure>
  )
}

/** Traffic changes the candidate's share of the traffic. */
function Traffic({ name, current }: { name: string; current: number }) {
  const [percent, setPercent] = useState(String(Math.round(current * 1000) / 10))
  const value = Number(percent) / 100
  return (
    <div className="serving-traffic">
      <label>
        Candidate traffic (%)
        <input type="number" min="0.1" max="99" step="any" value={percent} onChange={(event) => setPercent(event.target.value)} />
      </label>
      {value > 0 && value < 1 && value !== current && (
        <ActionButton
          deployment={name}
          action="traffic"
          label={`Set traffic to ${percent}%`}
          busy="Updating…"
          body={{ share: value }}
          command={`weir deployment traffic ${name} ${percent}%`}
        />
      )}
    </div>
  )
}
