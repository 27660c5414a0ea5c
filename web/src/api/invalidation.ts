// Pure functions that determine how a change feed message invalidates or patches cached responses.
import type { Changes } from './stream'

/** Rule reports whether a change invalidates the response to a request. */
type Rule = (changes: Changes, parameters: Record<string, unknown>, path: string) => boolean

const nonEmpty = (list?: unknown[]) => (list?.length ?? 0) > 0
const includesName = (names: string[] | undefined, name: unknown) =>
  name === undefined ? nonEmpty(names) : (names ?? []).includes(String(name))

/** requestedRuns returns the ids or numbers of the runs in a request's parameters. */
function requestedRuns({ run, runs }: Record<string, unknown>): string[] {
  const list = Array.isArray(runs) ? runs : typeof runs === 'string' ? runs.split(',') : []
  return [...(run === undefined ? [] : [run]), ...list].map(String)
}

const runsRule: Rule = (changes, parameters, path) => {
  const requested = requestedRuns(parameters)
  if (requested.length === 0 || requested.includes('last')) return nonEmpty(changes.runs)
  const isRequested = (run: { id?: string; number?: number }) => requested.includes(String(run.number)) || requested.includes(run.id ?? '')
  if (changes.more_runs || changes.runs?.some(isRequested)) return true
  const progressed = changes.progressed?.some(isRequested) ?? false
  return path === '/runs/{run}' ? progressed && Boolean(changes.queue) : progressed // applyChanges patches the progress in
}

/** The rules, keyed by the first path segment. Any change invalidates a path without a rule. */
const rules: Record<string, Rule> = {
  runs: runsRule,
  compare: runsRule,
  curves: runsRule,
  deployments: (changes, { name, deployment }) => includesName(changes.deployments, name ?? deployment),
  models: (changes, { model, name }) => includesName(changes.models, model ?? name) || nonEmpty(changes.deployments),
  versions: (changes) => Boolean(changes.versions),
  data: (changes) => Boolean(changes.versions),
  schedules: (changes) => Boolean(changes.schedules),
  nodes: (changes) => nonEmpty(changes.nodes),
  cluster: (changes) => Boolean(changes.coordinators || changes.leader),
  overview: (changes) => nonEmpty(changes.runs) || nonEmpty(changes.progressed),
  approvals: (changes) => nonEmpty(changes.runs) || Boolean(changes.more_runs),
  alerts: (changes) => nonEmpty(changes.deployments),
  axis: () => false, // not an endpoint; see useAxisName
  varied: () => false, // not an endpoint; see useVariedParameters
  files: () => false,
  filter: () => false,
  me: () => false,
  teams: () => false,
  tokens: () => false,
  audit: () => false,
}

/** invalidates reports whether a change makes the cached response to a request stale. */
export function invalidates(changes: Changes, path: string, parameters: Record<string, unknown> = {}): boolean {
  if (changes.all) return true
  if (path === '/models/{model}/report') return nonEmpty(changes.runs) // Any run may evaluate the version.
  if (path === '/schedules/{name}/intervals' && changes.versions) return true // A new dataset version may outdate some.
  if (path.endsWith('/usage') && !path.startsWith('/runs/')) return false // These histories are polled.
  if (path === '/runs/{run}/usage') return runsRule({ ...changes, progressed: [] }, parameters, path)
  const rule = rules[path.split('/')[1] ?? '']
  return rule ? rule(changes, parameters, path) : true
}

type Summary = NonNullable<Changes['runs']>[number]

/** applyChanges returns a copy of a response with the changes applied, or the same object if none apply. */
export function applyChanges(changes: Changes, path: string, response: unknown): unknown {
  if (path === '/runs/{run}') {
    const { run } = response as { run?: { id?: string } }
    const progress = changes.progressed?.find(({ id }) => id === run?.id)?.steps
    return progress ? { ...(response as object), progress } : response
  }
  if (path !== '/runs') return response
  const { pages, summaries } = response as { pages?: unknown[]; summaries?: Summary[] }
  if (pages) {
    const updatedPages = pages.map((page) => applyChanges(changes, path, page))
    return updatedPages.some((page, i) => page !== pages[i]) ? { ...(response as object), pages: updatedPages } : response
  }
  const updated = new Map((changes.runs ?? []).map((run) => [run.id, run]))
  if (!summaries?.some(({ id }) => updated.has(id))) return response
  return { ...(response as object), summaries: summaries.map((run) => mergeSummary(run, updated.get(run.id))) }
}

/** mergeSummary applies an update but keeps the extra parameters and metrics that the list requested as columns. */
function mergeSummary(run: Summary, updated?: Summary): Summary {
  return updated ? { ...updated, params: { ...run.params, ...updated.params }, metrics: { ...run.metrics, ...updated.metrics } } : run
}
