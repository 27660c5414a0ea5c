import { Link } from 'wouter'
import { type Schemas, useCaller, usePost } from '../../api'
import { Button, Empty, formatBytes, formatNumber, Notice, StateMark } from '../../ui'
import { NodeHistory } from './history'

type Node = Schemas['NodeWork']
type Share = Schemas['WorkShare']
type Resources = Schemas['Resources']

/** fraction returns the share of a node's capacity that an allocation takes, for one resource. */
function fraction(of: Resources | undefined, all: Resources | undefined, field: 'cpu_millis' | 'memory_bytes'): number {
  return (of?.[field] ?? 0) / Math.max(all?.[field] ?? 0, 1)
}

interface NodesProps {
  nodes: Node[]
  total: number
  /** The name of the node whose history is shown, or an empty string. */
  selected: string
  onSelect: (name: string) => void
}

/** Nodes lists the nodes. Each workload is a block whose width is its share of the node's dominant resource. */
export function Nodes({ nodes, total, selected, onSelect }: NodesProps) {
  return (
    <section aria-label="Nodes">
      <h2>Nodes</h2>
      {nodes.length === 0 && <Empty command="weir agent">No nodes yet. Start an agent on each machine to add it to the cluster.</Empty>}
      <ul className="cluster-nodes">
        {nodes.map((n) => (
          <NodeRow key={n.node?.name} node={n} isOpen={n.node?.name === selected} onSelect={onSelect} />
        ))}
      </ul>
      {total > nodes.length && (
        <p className="faint">
          {total - nodes.length} more ready nodes are not shown. Run <code>weir node ls</code> to list all nodes.
        </p>
      )}
    </section>
  )
}

function NodeRow({
  node: { node, state, text, work = [] },
  isOpen,
  onSelect,
}: {
  node: Node
  isOpen: boolean
  onSelect: (name: string) => void
}) {
  const { name = '', capacity, used } = node ?? {}
  const cpu = fraction(used, capacity, 'cpu_millis')
  const memory = fraction(used, capacity, 'memory_bytes')
  const field = memory > cpu ? 'memory_bytes' : 'cpu_millis'
  return (
    <li>
      <div className="cluster-node">
        <StateMark
          state={state === 'ready' ? 'succeeded' : state === 'stopped' ? 'cancelled' : 'failed'}
          title={state === 'silent' ? 'unreachable' : state}
        />
        <b>{name}</b>
        <span className="faint">
          {formatNumber((used?.cpu_millis ?? 0) / 1000)} of {formatNumber((capacity?.cpu_millis ?? 0) / 1000)} CPU,{' '}
          {formatBytes(used?.memory_bytes ?? 0)} of {formatBytes(capacity?.memory_bytes ?? 0)}
          {capacity?.gpus ? `, ${used?.gpus ?? 0} of ${capacity.gpus} GPUs` : ''}
          {node?.withheld_gpus?.length ? ` (${node.withheld_gpus.length} withheld)` : ''}
        </span>
        <Button kind="quiet" name={`${isOpen ? 'Hide usage' : 'Usage'} of ${name}`} onClick={() => onSelect(isOpen ? '' : name)}>
          {isOpen ? 'Hide usage' : 'Usage'}
        </Button>
        <Drain node={node} />
      </div>
      <div
        className="cluster-work"
        title={`Block width shows each workload's share of the node's ${field === 'cpu_millis' ? 'CPU' : 'memory'}`}
      >
        {work.map((w) => (
          <Block key={w.name} work={w} width={fraction(w.kept, capacity, field)} />
        ))}
      </div>
      {text && <p>{text}</p>}
      {isOpen && <NodeHistory node={name} />}
    </li>
  )
}

/** Drain is the button that drains or undrains a node. Only cluster-wide operators see it. */
function Drain({ node }: { node?: Schemas['Node'] }) {
  const drain = usePost('/nodes/{node}/drain')
  const undrain = usePost('/nodes/{node}/undrain')
  if (!useCaller().hasClusterRole('operator') || !node?.name) return null
  const parameters = { node: node.name }
  const error = drain.error ?? undrain.error
  return (
    <>
      {node.drained_at ? (
        <Button
          kind="quiet"
          busy={undrain.isPending && 'Undraining…'}
          onClick={() => undrain.mutate({ parameters })}
          title={`weir node undrain ${node.name}`}
        >
          Undrain
        </Button>
      ) : (
        <Button
          kind="quiet"
          busy={drain.isPending && 'Draining…'}
          onClick={() => drain.mutate({ parameters })}
          title={`Stop scheduling on this node and move its tasks to other nodes (weir node drain ${node.name})`}
        >
          Drain
        </Button>
      )}
      {error && <Notice kind="error">{error.message}</Notice>}
    </>
  )
}

function Block({ work: w, width }: { work: Share; width: number }) {
  const processes = w.processes === 1 ? '1 process' : `${w.processes} processes`
  return (
    <span
      className="cluster-block"
      data-kind={w.run ? 'run' : 'serving'}
      style={{ flexBasis: `${100 * width}%` }}
      title={`${w.name}: ${processes}, ${formatNumber((w.kept?.cpu_millis ?? 0) / 1000)} CPU, ${formatBytes(w.kept?.memory_bytes ?? 0)}`}
    >
      <WorkLink work={w} />
    </span>
  )
}

/** WorkLink links to the run or deployment that owns a workload. */
export function WorkLink({ work: w }: { work: { name?: string; run?: number; step?: string; deployment?: string } }) {
  if (w.run) return <Link href={`/runs/${w.run}${w.step ? `?step=${encodeURIComponent(w.step)}` : ''}`}>{w.name}</Link>
  return <Link href={w.deployment ? `/serving/${encodeURIComponent(w.deployment)}` : '/serving'}>{w.name}</Link>
}
