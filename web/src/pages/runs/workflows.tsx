import { useQueries } from '@tanstack/react-query'
import { get, useGet } from '../../api'
import { ofWorkflow, pushWorkflow } from './filters'
import { maxTelling, type Row } from './list'

/** The number of workflows that get a shortcut, or whose parameters are fetched for a mixed list. */
const maxWorkflows = 12

/** Workflows has a button per workflow that lists only its runs, which can then be compared. */
export function Workflows({ filter, listed, onChange }: { filter: string; listed: string[]; onChange: (filter: string) => void }) {
  const { data } = useGet('/filter', { text: "workflow = '", limit: 100 })
  const pushes = useGet('/runs', { summaries: true, limit: 1, filter: ofWorkflow(pushWorkflow) }).data?.total ?? 0
  const names = (data?.proposals ?? []).flatMap(({ filter = '' }) => /^workflow = '([^']+)'/.exec(filter)?.[1] ?? [])
  const isLoop = (name: string) => names.some((parent) => name.startsWith(`${parent}/`))
  const active = names.filter((name) => filter.trim() === ofWorkflow(name))
  const shown = [...new Set([...active, ...listed, ...names.filter((name) => !isLoop(name))])].filter((name) => name !== pushWorkflow)
  const button = (label: string, target: string, title?: string) => (
    <button key={target} type="button" title={title} aria-pressed={filter.trim() === target} onClick={() => onChange(target)}>
      {label}
    </button>
  )
  return (
    <div className="runs-workflows" role="group" aria-label="Workflows">
      {button('All workflows', '')}
      {shown
        .slice(0, maxWorkflows)
        .toSorted()
        .map((name) => button(name, ofWorkflow(name)))}
      {pushes > 0 && (
        <span>
          {button(
            `Model pushes (${pushes.toLocaleString('en-US')})`,
            ofWorkflow(pushWorkflow),
            'Runs of weir.push, which the full list omits',
          )}
        </span>
      )}
    </div>
  )
}

/** workflowsOf returns the workflows of the loaded top-level rows, each with the number of its newest run. */
export function workflowsOf(rows: readonly (Row | undefined)[]): Map<string, number> {
  const newest = new Map<string, number>()
  rows.forEach((row) => {
    const { workflow = '', number = 0 } = row?.run ?? {}
    if (row && !row.child) newest.set(workflow, Math.max(number, newest.get(workflow) ?? 0))
  })
  return newest
}

/** useVariedParameters returns, by run ID, the parameters in which a run differs from the recent runs of its own workflow. */
export function useVariedParameters(workflows: ReadonlyMap<string, number>): Map<string | undefined, Record<string, unknown> | undefined> {
  return useQueries({
    queries: [...workflows].slice(0, maxWorkflows).map(([name, newest]) => ({
      queryKey: ['/varied', { name, newest }],
      queryFn: ({ signal }: { signal: AbortSignal }) =>
        get('/runs', { summaries: true, filter: ofWorkflow(name), order: 'number desc', newest, telling: maxTelling }, signal),
      staleTime: Number.POSITIVE_INFINITY,
    })),
    combine: (results) => new Map(results.flatMap(({ data }) => data?.summaries ?? []).map((run) => [run.id, run.params])),
  })
}
