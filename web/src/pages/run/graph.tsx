// The dependency graph of a run's steps, laid out left to right. It is only shown for workflows that branch.
import dagre from '@dagrejs/dagre'
import { useMemo } from 'react'
import { MiddleEllipsis, StateMark } from '../../ui'
import { needsOf } from './dependencies'
import type { Run } from './types'

const width = 132
const height = 26

export default function Graph({ run, selected, onSelect }: { run: Run; selected: string; onSelect: (step: string) => void }) {
  const shape = (run.steps ?? []).map((step) => `${step.name}<${step.needs?.join(',')}`).join(';')
  // biome-ignore lint/correctness/useExhaustiveDependencies: the layout depends on the graph's shape, not on step states
  const { nodes, edges, size } = useMemo(() => layout(run), [shape])
  return (
    <nav className="run-graph" aria-label="Step dependency graph">
      <div style={{ width: size.width, height: size.height }}>
        <svg width={size.width} height={size.height} aria-hidden>
          {edges.map((d) => (
            <path key={d} d={d} />
          ))}
        </svg>
        {nodes.map(({ name, x, y }) => (
          <button
            className="run-node"
            key={name}
            type="button"
            aria-pressed={selected === name}
            onClick={() => onSelect(selected === name ? '' : name)}
            style={{ left: x - width / 2, top: y - height / 2, width, height }}
          >
            <StateMark state={run.steps?.find((step) => step.name === name)?.state} />
            <MiddleEllipsis text={name} />
          </button>
        ))}
      </div>
    </nav>
  )
}

function layout(run: Run) {
  const graph = new dagre.graphlib.Graph()
  graph.setGraph({ rankdir: 'LR', nodesep: 8, ranksep: 36, marginx: 1, marginy: 1 })
  graph.setDefaultEdgeLabel(() => ({}))
  const steps = run.steps ?? []
  for (const step of steps) graph.setNode(step.name ?? '', { width, height })
  for (const [name, needs] of needsOf(run)) for (const need of needs) graph.setEdge(need, name)
  dagre.layout(graph)
  const { width: all = 0, height: high = 0 } = graph.graph()
  return {
    size: { width: all, height: high },
    nodes: graph.nodes().map((name) => ({ name, x: graph.node(name).x, y: graph.node(name).y })),
    edges: graph.edges().map((edge) => {
      const [from, to] = [graph.node(edge.v), graph.node(edge.w)]
      const [x1, x2] = [from.x + width / 2, to.x - width / 2]
      const bend = (x2 - x1) / 2
      return `M${x1} ${from.y}C${x1 + bend} ${from.y} ${x2 - bend} ${to.y} ${x2} ${to.y}`
    }),
  }
}
