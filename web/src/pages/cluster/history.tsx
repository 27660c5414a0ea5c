import { useMemo } from 'react'
import { type ApiResponse, useGet } from '../../api'
import { Empty, formatDuration, QueryView } from '../../ui'
import { curve, dashed, dotted, level, solid, type UsageChart, UsageCharts, usePeriod } from '../../usage/charts'

const pollMs = 10_000

function queueCharts(queue: ApiResponse<'/queue/usage'>): UsageChart[] {
  const { times } = queue
  const resource = (title: string, unit: string | undefined, field: 'cpu_cores' | 'memory_bytes' | 'gpus') => ({
    title,
    unit,
    series: [
      curve('reserved by steps', times, queue.reserved?.[field], solid(1)),
      curve('requested', times, queue.requested?.[field], solid(2)),
      curve('free', times, queue.free?.[field], dotted),
    ],
  })
  const gpus = resource('GPUs', undefined, 'gpus')
  return [
    { title: 'Steps', series: [curve('running', times, queue.running, solid(1)), curve('waiting', times, queue.waiting, solid(2))] },
    {
      title: 'Wait time of started steps',
      unit: 's',
      series: [
        curve('mean', times, queue.mean_wait_seconds, { ...solid(2), dots: 'joined' }),
        curve('longest', times, queue.max_wait_seconds, { ...solid(3), dots: 'joined' }),
      ],
    },
    resource('CPU', 'cores', 'cpu_cores'),
    resource('Memory', 'bytes', 'memory_bytes'),
    ...(gpus.series.some((s) => s.y.some((y) => y > 0)) ? [gpus] : []),
  ]
}

/** QueueHistory plots the caller's waiting and running steps, their resources and their wait times. */
export function QueueHistory() {
  const [seconds, periods] = usePeriod()
  const query = useGet('/queue/usage', { seconds }, { pollMs })
  const charts = useMemo(() => queueCharts(query.data ?? {}), [query.data])
  return (
    <section aria-label="Queue history">
      <div className="usage-heading">
        <h2>Queue history</h2>
        {periods}
      </div>
      <QueryView query={query}>
        {({ times, interval = 0 }) =>
          times?.length ? (
            <>
              <UsageCharts group="cluster" charts={charts} />
              <p className="faint">
                Means over {formatDuration(1000 * interval)} for the teams that you can see. Waiting steps request resources, and running
                steps reserve them. Reservations of deployments reduce the free resources, and appear in the usage of their nodes. A gap was
                not measured.
              </p>
            </>
          ) : (
            <Empty>Not measured in this period.</Empty>
          )
        }
      </QueryView>
    </section>
  )
}

function nodeCharts({ times, capacity, ...node }: ApiResponse<'/nodes/{node}/usage'>): UsageChart[] {
  return [
    {
      title: 'CPU',
      unit: 'cores',
      series: [
        curve('used', times, node.cpu_cores, solid(1)),
        curve('reserved', times, node.reserved_cpu_cores, dashed(2)),
        level('capacity', times, (capacity?.cpu_millis ?? 0) / 1000, dotted),
      ],
    },
    {
      title: 'Memory',
      unit: 'bytes',
      series: [
        curve('used', times, node.memory_bytes, solid(1)),
        curve('reserved', times, node.reserved_memory_bytes, dashed(2)),
        level('capacity', times, capacity?.memory_bytes ?? 0, dotted),
      ],
    },
  ]
}

/** NodeHistory plots what the tasks on a node use, beside their reservations and the node's capacity. */
export function NodeHistory({ node }: { node: string }) {
  const [seconds, periods] = usePeriod()
  const query = useGet('/nodes/{node}/usage', { node, seconds }, { pollMs })
  const charts = useMemo(() => nodeCharts(query.data ?? {}), [query.data])
  return (
    <section aria-label={`Usage of ${node}`}>
      <div className="usage-heading">
        <h2>Usage of {node}</h2>
        {periods}
      </div>
      <QueryView query={query}>
        {({ times, interval = 0 }) =>
          times?.length ? (
            <>
              <UsageCharts group="cluster" charts={charts} />
              <p className="faint">
                Mean CPU and peak memory of all tasks on the node, per {formatDuration(1000 * interval)}. A gap was not measured.
              </p>
            </>
          ) : (
            <Empty>Not measured in this period. A node that represents Kubernetes or Slurm has no history.</Empty>
          )
        }
      </QueryView>
    </section>
  )
}
