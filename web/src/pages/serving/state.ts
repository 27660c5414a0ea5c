import type { Schemas } from '../../api'

/**
 * stateOf returns the state mark of a deployment: running while it loads and during a rollout, failed while it cannot serve, otherwise succeeded. The
 * condition for failed is the one that the coordinator uses for the deployment's summary.
 */
export function stateOf({ deployment: d = {}, versions = [] }: Schemas['ShowDeploymentResponse']): string {
  if (d.gateways_missing) return 'failed'
  if (d.trial || isLoading(d)) return 'running'
  const blocked = d.reason && d.replicas && !d.ready_versions?.includes(d.version ?? 0)
  return versions.length > 0 && !blocked ? 'succeeded' : 'failed'
}

/** isLoading reports whether a deployment is waiting for its first version, with nothing wrong. */
export const isLoading = (d: Schemas['Deployment'] = {}) => !d.version && !d.problem && Boolean(d.next || d.settings?.training)
