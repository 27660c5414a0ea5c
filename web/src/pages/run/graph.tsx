// The dependency graph of a run's steps. It is only shown for workflows that branch.
import { useLayoutEffect, useMemo, useRef, useState } from 'react'
import { MiddleEllipsis, StateMark } from '../../ui'
import { needsOf } from './dependencies'
import { layOut, nodeHeight } from './layout'
import type { Run } from './types'

/** A taller graph would push the result off the screen, so it starts collapsed. */
const maxOpenHeight = 340

export default function Graph({ run, selected, onSelect }: { run: Run; selected: string; onSelect: (step: string) => void }) {
  const frame = useRef<HTMLElement>(null)
  const [available, setAvailable] = useState(0)
  useLayoutEffect(() => {
    const element = frame.current
    if (!element) return
    const measure = () => setAvailable(element.clientWidth)
    const observer = new ResizeObserver(measure)
    observer.observe(element)
    measure()
    return () => observer.disconnect()
  }, [])
  const shape = (run.steps ?? []).map((step) => `${step.name}<${step.needs?.join(',')}`).join(';')
  // biome-ignore lint/correctness/useExhaustiveDependencies: the layout depends on the graph's shape, not on step states
  const layout = useMemo(() => (available > 0 ? layOut(needsOf(run), available) : undefined), [shape, available])
  const drawing = layout && (
    <div className="run-drawing" style={{ width: layout.width, height: layout.height }}>
      <svg width={layout.width} height={layout.height} aria-hidden>
        <marker id="run-arrow" markerWidth="5" markerHeight="6" refX="5" refY="3">
          <polygon points="0,0 5,3 0,6" />
        </marker>
        {layout.edges.map((d) => (
          <path key={d} d={d} markerEnd="url(#run-arrow)" />
        ))}
      </svg>
      {layout.nodes.map(({ name, x, y, width }) => {
        const state = run.steps?.find((step) => step.name === name)?.state
        return (
          <button
            className="run-node"
            key={name}
            type="button"
            data-state={state}
            aria-pressed={selected === name}
            onClick={() => onSelect(selected === name ? '' : name)}
            style={{ left: x, top: y, width, height: nodeHeight }}
          >
            <StateMark state={state} />
            <MiddleEllipsis text={name} />
          </button>
        )
      })}
    </div>
  )
  return (
    <nav ref={frame} className="run-graph" aria-label="Step dependency graph">
      {layout && layout.height > maxOpenHeight ? (
        <details>
          <summary>Graph of {layout.nodes.length} steps</summary>
          {drawing}
        </details>
      ) : (
        drawing
      )}
    </nav>
  )
}
