import { Link } from 'wouter'
import { StateMark } from '../../ui'
import type { Finding } from './findings'

/** Attention lists findings. One that names its deployment links to it. */
export function Attention({ findings }: { findings: (Finding & { deployment?: string })[] }) {
  if (findings.length === 0) return null
  return (
    <section className="serving-attention" aria-label="Needs attention">
      <h2>Needs attention</h2>
      <ul>
        {findings.map(({ state, text, deployment }) => (
          <li key={`${deployment} ${text}`}>
            <StateMark state={state} />
            {deployment && <Link href={`/serving/${encodeURIComponent(deployment)}`}>{deployment}</Link>}
            <span>{text}</span>
          </li>
        ))}
      </ul>
    </section>
  )
}
