// Boosted trees log their metrics by round, and all other training by step.
import { useQueries } from '@tanstack/react-query'
import { type ApiResponse, get, type Schemas } from '../api'

/** The name of an axis is derived from at most this many runs, because each costs a request. */
const maxInspected = 8

/** useAxisName returns the word for the x values of the runs' curves. */
export function useAxisName(runs: readonly Schemas['RunCurves'][]): string {
  const plotted = runs.filter((run) => run.last).slice(0, maxInspected)
  const names = useQueries({
    queries: plotted.map(({ number, step }) => ({
      queryKey: ['/axis', { run: number, step }],
      queryFn: async () => (trainsTrees(await get('/runs/{run}', { run: String(number) }), step) ? 'round' : 'step'),
      staleTime: Number.POSITIVE_INFINITY, // the kind of model cannot change once a step has logged metrics
    })),
  }).flatMap(({ data }) => data ?? [])
  return new Set(names).size > 1 ? 'step or round' : (names[0] ?? 'step')
}

function trainsTrees({ run }: ApiResponse<'/runs/{run}'>, name?: string): boolean {
  const step = run?.steps?.find((item) => item.name === name)
  return step?.operator === 'train' && Boolean((step.config as { model?: { trees?: object } } | undefined)?.model?.trees)
}
