import { useMemo } from 'react'
import { Link } from 'wouter'
import { type Schemas, useGet } from '../../api'
import { assignPaints, type Series } from '../../chart'
import { type DataColumn, DataTable, Empty, formatBytes, formatDuration, QueryView } from '../../ui'
import { curve, dotted, level, type UsageChart, UsageCharts, type Values } from '../../usage/charts'
import { hasEnded, type Run } from './types'

type Process = Schemas['ProcessUsage']

const notMeasured = <span className="faint">not measured</span>
const share = (used: string, reserved: string) => (
  <>
    {used} <span className="faint">of {reserved}</span>
  </>
)
const formatCores = (cores: number) => cores.toLocaleString('en-US', { maximumFractionDigits: 2 })
const reservedCores = (p: Process) => (p.reserved?.cpu_millis ?? 0) / 1000
const reservedBytes = (p: Process) => p.reserved?.memory_bytes ?? 0
const nameOf = (p: Process) => `${p.name}${(p.attempt ?? 1) > 1 ? `, attempt ${p.attempt}` : ''}`

const columns: DataColumn<Process>[] = [
  { head: 'Step', cell: (p) => p.step },
  { head: 'Process', cell: nameOf },
  { head: 'Node', cell: (p) => <Link href={`/cluster?node=${encodeURIComponent(p.node ?? '')}`}>{p.node}</Link> },
  {
    head: 'CPU time',
    align: 'right',
    cell: (p) => (p.cpu_seconds === undefined ? notMeasured : formatDuration(1000 * Number(p.cpu_seconds))),
  },
  {
    head: 'Mean cores',
    align: 'right',
    cell: (p) =>
      p.cpu_seconds === undefined || Number(p.seconds ?? 0) < 1
        ? notMeasured
        : share(formatCores(Number(p.cpu_seconds) / Number(p.seconds)), formatCores(reservedCores(p))),
  },
  {
    head: 'Peak memory',
    align: 'right',
    cell: (p) => (p.peak_memory_bytes === undefined ? notMeasured : share(formatBytes(p.peak_memory_bytes), formatBytes(reservedBytes(p)))),
  },
]

/** chartsOf plots each process of a step, and one line for each distinct reservation. */
function chartsOf(processes: Process[]): UsageChart[] {
  const paints = assignPaints(processes.map(nameOf))
  const times = [...new Set(processes.flatMap((p) => p.times ?? []))].sort((a, b) => a - b)
  const series = (used: (p: Process) => Values, reserved: (p: Process) => number, format: (value: number) => string): Series[] => {
    const amounts = [...new Set(processes.map(reserved))].filter((amount) => amount > 0)
    return [
      ...amounts.map((amount) => level(amounts.length > 1 ? `reserved (${format(amount)})` : 'reserved', times, amount, dotted)),
      ...processes.map((p) => curve(nameOf(p), p.times, used(p), { paint: paints.get(nameOf(p)) })),
    ]
  }
  return [
    { title: 'CPU', unit: 'cores', series: series((p) => p.cpu_cores, reservedCores, formatCores) },
    { title: 'Memory', unit: 'bytes', series: series((p) => p.memory_bytes, reservedBytes, formatBytes) },
  ]
}

/** Resources shows the CPU and memory of each process of a run, or of one step, beside its reservation. */
export default function Resources({ run, step, active }: { run: Run; step: string; active: boolean }) {
  const query = useGet(
    '/runs/{run}/usage',
    { run: String(run.number), step },
    { enabled: active, pollMs: hasEnded(run) ? undefined : 5000 },
  )
  const steps = useMemo(() => {
    const measured = (query.data?.processes ?? []).filter((p) => p.times?.length)
    return [...new Set(measured.map((p) => p.step ?? ''))].map((name) => ({
      name,
      charts: chartsOf(measured.filter((p) => p.step === name)),
    }))
  }, [query.data])
  const hasChildren = run.steps?.some((item) => item.children && (!step || item.name === step))
  return (
    <QueryView query={query}>
      {({ processes = [], total = 0, steps: totals = [] }) =>
        processes.length === 0 ? (
          <Empty>{hasChildren ? 'Open a child run to see its CPU and memory usage.' : 'No process has started.'}</Empty>
        ) : (
          <>
            {steps.map(({ name, charts }) => (
              <section key={name} aria-label={`Usage of ${name}`}>
                <h2>{name}</h2>
                <UsageCharts group={name} charts={charts} />
              </section>
            ))}
            {totals
              .filter((sum) => processes.filter((p) => p.step === sum.step).length > 1)
              .map((sum) => (
                <p key={sum.step}>
                  Peak memory of all processes of {sum.step}: {formatBytes(sum.peak_memory_bytes ?? 0)}
                </p>
              ))}
            <DataTable name="Processes" rows={processes} columns={columns} />
            <p className="faint usage-note">
              {total > processes.length &&
                `Showing ${processes.length} of ${total} processes${step ? '' : '; select a step to see more'}. `}
              Usage is shown beside the reservation. A process has a chart once it has run for five seconds.
            </p>
          </>
        )
      }
    </QueryView>
  )
}
