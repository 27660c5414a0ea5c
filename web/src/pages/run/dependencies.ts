import type { Run, Step, Times } from './types'

/** needsOf returns each step's dependencies, without those implied by others (the transitive reduction). */
export function needsOf(run: Run): Map<string, string[]> {
  const all = new Map<string, Set<string>>()
  const ancestors = (name: string): Set<string> => {
    const known = all.get(name)
    if (known) return known
    const found = new Set<string>()
    all.set(name, found)
    for (const need of run.steps?.find((step) => step.name === name)?.needs ?? []) {
      found.add(need)
      for (const earlier of ancestors(need)) found.add(earlier)
    }
    return found
  }
  return new Map(
    (run.steps ?? []).map((step) => {
      const needs = step.needs ?? []
      return [step.name ?? '', needs.filter((need) => !needs.some((other) => other !== need && ancestors(other).has(need)))]
    }),
  )
}

/**
 * orderedSteps returns the steps by their start time, and each after its dependencies. The latter places the steps that a fork or the
 * cache has supplied, which have no start time.
 */
export function orderedSteps(run: Run, times?: Times): Step[] {
  const steps = run.steps ?? []
  const byName = new Map(steps.map((step) => [step.name, step]))
  const ordered = new Set<Step>()
  const add = (name?: string) => {
    const step = byName.get(name)
    if (!step || ordered.has(step)) return
    for (const need of step.needs ?? []) add(need)
    ordered.add(step)
  }
  for (const timing of times?.steps ?? []) add(timing.step)
  for (const step of steps) add(step.name)
  return [...ordered]
}

/** A graph with more steps than this is unreadable and is not shown. */
const maxGraphSteps = 60

/** hasBranches reports whether the step graph forks or joins, and is small enough to draw. */
export function hasBranches(run: Run): boolean {
  if ((run.steps?.length ?? 0) > maxGraphSteps) return false
  const dependents = new Map<string, number>()
  for (const needs of needsOf(run).values()) {
    if (needs.length > 1) return true
    for (const need of needs) dependents.set(need, (dependents.get(need) ?? 0) + 1)
  }
  return [...dependents.values()].some((count) => count > 1)
}
