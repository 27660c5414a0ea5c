import { Link } from 'wouter'
import { type ApiResponse, type Schemas, usePost } from '../../api'
import { Button, Notice, StateMark, Time } from '../../ui'

type Alert = Schemas['DeploymentAlert']

/** Dismiss hides items from the user's home page, in every browser. */
export function Dismiss({
  name,
  items,
  children = 'Dismiss',
}: {
  name: string
  items: Schemas['DismissAlertsRequest']
  children?: string
}) {
  const dismiss = usePost('/alerts/dismiss')
  return (
    <>
      <Button
        kind="quiet"
        name={name}
        title="Hide from your home page. Other users still see it."
        busy={dismiss.isPending && children}
        onClick={() => dismiss.mutate({ body: items })}
      >
        {children}
      </Button>
      {dismiss.error && <Notice kind="error">{dismiss.error.message}</Notice>}
    </>
  )
}

const states: Record<string, string> = { drift: 'warning', promoted: 'succeeded', 'rolled back': 'cancelled' }

function describe({ kind, version, text }: Alert): string {
  if (kind === 'drift') return text ?? ''
  // A canary's stored reason repeats the decision.
  const reason = text?.replace(/^The candidate is promoted: /, '')
  return `Version ${version} was ${kind}${reason ? `: ${reason}` : ''}`
}

/** DeploymentAlerts lists deployments with drift, and decided A/B tests and canaries. */
export function DeploymentAlerts({ alerts = [], unchecked = 0 }: ApiResponse<'/alerts'>) {
  if (alerts.length + unchecked === 0) return null
  return (
    <section className="activity" aria-label="Deployments">
      <h2>Deployments</h2>
      <ul>
        {alerts.map((alert) => (
          <li key={alert.id}>
            <Link href={`/serving/${encodeURIComponent(alert.deployment ?? '')}`}>
              <StateMark state={states[alert.kind ?? '']} title={alert.kind} />
              <span className="run-title">{alert.deployment}</span>
              <span className="run-summary" title={describe(alert)}>
                {describe(alert)}
              </span>
              <span className="when">
                <Time at={alert.time} />
              </span>
            </Link>
            <Dismiss name={`Dismiss the alert about ${alert.deployment}`} items={{ alerts: [alert.id ?? ''] }} />
          </li>
        ))}
      </ul>
      {unchecked > 0 && (
        <p className="faint">Drift could not be checked for {unchecked === 1 ? '1 deployment' : `${unchecked} deployments`}.</p>
      )}
    </section>
  )
}
