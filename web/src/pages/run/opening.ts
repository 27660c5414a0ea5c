// Which tab the page of a run shows if its URL names none.
import { hasEnded, type Run, type Step } from './types'

export const outputsOf = (step: Step) => (step.outputs ?? {}) as Record<string, unknown>
export const isSearch = (step: Step) => Boolean(step.children?.best)
export const isComparison = (step: Step) => step.operator === 'compare' && !step.children && step.state === 'succeeded'
export const isEvaluation = (step: Step) => step.operator === 'evaluate' && !step.children && step.state === 'succeeded'
export const isTraining = (step: Step) =>
  ['train', 'replicate'].includes(step.operator ?? '') && !step.children && Boolean(step.started_at || step.reused_from)

/** hasResult reports whether the Result tab shows something about a step. A command may also have logged curves. */
export const hasResult = (step: Step) =>
  isComparison(step) || isEvaluation(step) || isTraining(step) || (isSearch(step) && step.state === 'succeeded')

/** pointsIntoLog reports whether a URL selects log lines, a search in the log, or the log of a process. */
export const pointsIntoLog = (query: URLSearchParams, hash: string) => /^#L\d/.test(hash) || query.has('search') || query.has('process')

/** openingTab chooses the tab. showsResult is whether the run has a Result tab, and selected is the selected step, if any. */
export function openingTab(run: Run, showsResult: boolean, selected: string): string {
  const steps = run.steps ?? []
  if (run.logged?.alone) return 'metrics'
  if (run.state === 'failed') return 'log'
  if (run.fork) return run.fork.inspects ? 'log' : 'metrics' // The Metrics tab overlays the parent.
  const step = steps.find(({ name }) => name === selected)
  if (step) return isSearch(step) ? 'trials' : 'log'
  const hasAskedForApproval = steps.some((item) => item.approval)
  if (showsResult && (hasEnded(run) || hasAskedForApproval)) return 'result'
  if (steps.some((item) => isSearch(item) && item.children?.list?.length)) return 'trials'
  return steps.some(isTraining) ? 'metrics' : 'log'
}
