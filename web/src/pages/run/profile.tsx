// How the processes of a training job spend their time: a stacked bar for each, beside a heat map over time.
import { type Schemas, useGet } from '../../api'
import { Empty, formatBytes, formatDuration, Notice, QueryView } from '../../ui'
import './profile.css'

type Process = Schemas['ProcessProfile']

/** phases has the label and the color of each phase, in the order of a bar: work first, waiting last. */
const phases = [
  ['compute', 'Compute', 'var(--series-1)'],
  ['copy', 'Copy', 'var(--series-8)'],
  ['sum', 'Sum', 'color-mix(in srgb, var(--series-1) 50%, var(--raised))'],
  ['update', 'Add and update', 'var(--series-7)'],
  ['replicate', 'Replicate', 'var(--series-4)'],
  ['data', 'Wait for data', 'var(--series-5)'],
  ['validate', 'Validate', 'var(--series-6)'],
  ['checkpoint', 'Checkpoint', 'var(--series-2)'],
  ['paused', 'Paused', 'var(--failed)'],
  ['send', 'Send and receive', 'var(--series-3)'],
  ['other', 'Other', 'var(--faint)'],
  ['wait_servers', 'Wait for servers', 'var(--bar)'],
  ['wait_workers', 'Wait for workers', 'var(--raised)'],
] as const

/** Rows are thin above this number of processes. */
const manyProcesses = 24

const percent = (fraction: number) => `${Math.round(100 * fraction)}%`

/** sharesOf returns the fraction of each phase that a process has spent time in. */
function sharesOf(process: Process) {
  const seconds = (key: string) => Number(process.seconds?.[key] ?? 0)
  const total = phases.reduce((sum, [key]) => sum + seconds(key), 0)
  return phases.map(([key, label, color]) => ({ key, label, color, share: seconds(key) / total })).filter(({ share }) => share >= 0.005)
}

function Row({ process, isCulprit, periodMs }: { process: Process; isCulprit: boolean; periodMs: number }) {
  const shares = sharesOf(process)
  const busy = (process.busy ?? []).map(Number)
  const traffic = `sent ${formatBytes(process.sent_bytes ?? 0)}, received ${formatBytes(process.received_bytes ?? 0)}`
  return (
    <tr className={isCulprit ? 'profile-culprit' : undefined}>
      <th scope="row" title={`${process.name} on ${process.node}: ${traffic}`}>
        {process.name} <span className="faint">{process.node}</span>
      </th>
      <td>
        <div
          className="profile-bar"
          role="img"
          aria-label={shares.map(({ label, share }) => `${label} ${percent(share)}`).join(', ') || 'Idle'}
        >
          {shares.map(({ key, label, color, share }) => (
            <span key={key} title={`${label}: ${percent(share)}`} style={{ flexGrow: share, background: color }} />
          ))}
        </div>
      </td>
      <td>
        <svg viewBox={`0 0 ${busy.length || 1} 1`} preserveAspectRatio="none" role="img" aria-label={`Busy time of ${process.name}`}>
          {busy.map(
            (share, period) =>
              share >= 0 && (
                // biome-ignore lint/suspicious/noArrayIndexKey: a period is identified by its position
                <rect key={period} x={period} width={1} height={1} fillOpacity={0.05 + 0.95 * share}>
                  <title>{`${process.name}, after ${formatDuration(period * periodMs)}: ${percent(share)} busy`}</title>
                </rect>
              ),
          )}
        </svg>
      </td>
    </tr>
  )
}

/** Links lists the traffic of the job on the network link of each node. */
function Links({ links }: { links: Schemas['LinkProfile'][] }) {
  return (
    <table className="profile-links" aria-label="Network links">
      <thead>
        <tr>
          {['Link', 'Sent per step', 'Received per step', 'Round trip', 'Retransmitted'].map((head) => (
            <th key={head} scope="col">
              {head}
            </th>
          ))}
        </tr>
      </thead>
      <tbody>
        {links.map((link) => (
          <tr key={link.node}>
            <th scope="row">{link.node}</th>
            {link.measured ? (
              <>
                <td>{formatBytes(Math.round(Number(link.sent_bytes_per_step ?? 0)))}</td>
                <td>{formatBytes(Math.round(Number(link.received_bytes_per_step ?? 0)))}</td>
                <td>{(1000 * Number(link.round_trip_seconds ?? 0)).toFixed(2)} ms</td>
                <td>{(100 * Number(link.retransmitted ?? 0)).toFixed(1)}%</td>
              </>
            ) : (
              <td colSpan={4}>Not measured</td>
            )}
          </tr>
        ))}
      </tbody>
    </table>
  )
}

/** Stages lists the time of each stage of a pipeline, with the total of each shard beside its first stage. */
function Stages({ stages }: { stages: Schemas['StageProfile'][] }) {
  const rows = stages.map(({ stage = 0, shard = 0, seconds_per_step: seconds = 0 }) => ({ stage, shard, seconds: Number(seconds) }))
  const sum = (some: typeof rows) => some.reduce((total, { seconds }) => total + seconds, 0)
  const total = sum(rows)
  const describe = (seconds: number) => `${(1000 * seconds).toFixed(1)} ms (${percent(total && seconds / total)})`
  return (
    <table className="profile-stages" aria-label="Pipeline stages">
      <thead>
        <tr>
          {['Stage', 'Shard', 'Time per step', 'Shard total'].map((head) => (
            <th key={head} scope="col">
              {head}
            </th>
          ))}
        </tr>
      </thead>
      <tbody>
        {rows.map(({ stage, shard, seconds }, i) => (
          <tr key={stage}>
            <th scope="row">{stage}</th>
            <td>{shard}</td>
            <td>{describe(seconds)}</td>
            <td>{rows[i - 1]?.shard !== shard && describe(sum(rows.filter((row) => row.shard === shard)))}</td>
          </tr>
        ))}
      </tbody>
    </table>
  )
}

/** Profile shows the verdict of a training step, and the timing of its processes. */
export default function Profile({ run, step, active }: { run: string; step: Schemas['Step']; active: boolean }) {
  const query = useGet('/runs/{run}/profile', { run, step: step.name ?? '' }, { enabled: active, pollMs: step.ended_at ? undefined : 3000 })
  return (
    <QueryView query={query}>
      {({ verdict, processes = [], stages = [], links = [], recent, period_seconds: period = 0 }) => {
        if (!verdict) return <Empty>{step.name} has reported no training step.</Empty>
        const shown = new Set(processes.flatMap((process) => sharesOf(process).map(({ key }) => key)))
        const length = formatDuration(1000 * period * (processes[0]?.busy?.length ?? 0))
        return (
          <section className="profile" aria-label={`Profile of ${step.name}`}>
            <h2>{step.name}</h2>
            {verdict.cause === 'none' ? <p>{verdict.text}</p> : <Notice>{verdict.text}</Notice>}
            <p className="faint">
              A step takes {formatDuration(1000 * Number(verdict.step_seconds))}, of which {percent(Number(verdict.lost))} is lost. For a
              trace, run <code>{`weir run profile ${run} --step ${step.name} --trace steps.json`}</code>.
            </p>
            <ul className="profile-legend" aria-label="Phases">
              {phases
                .filter(([key]) => shown.has(key))
                .map(([key, label, color]) => (
                  <li key={key}>
                    <span style={{ background: color }} /> {label}
                  </li>
                ))}
            </ul>
            <table className={processes.length > manyProcesses ? 'profile-dense' : undefined} aria-label="Time by process">
              <thead>
                <tr>
                  <th scope="col">Process</th>
                  <th scope="col">{recent ? 'Last 15 seconds' : 'Whole job'}</th>
                  <th scope="col">Over {length}; pale is waiting for other processes</th>
                </tr>
              </thead>
              <tbody>
                {processes.map((process) => (
                  <Row
                    key={`${process.name} ${process.node}`}
                    process={process}
                    isCulprit={process.name === verdict.process && process.node === verdict.node}
                    periodMs={1000 * period}
                  />
                ))}
              </tbody>
            </table>
            {stages.length > 0 && <Stages stages={stages} />}
            {links.length > 0 && <Links links={links} />}
          </section>
        )
      }}
    </QueryView>
  )
}
