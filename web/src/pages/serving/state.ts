import type { Schemas } from '../../api'

/**
 * stateOf returns the state mark of a deployment: running during a rollout, failed while it cannot serve, otherwise succeeded. The
 * condition for failed is the one that the coordinator uses for the deployment's summary.
 */
export function stateOf({ deployment: d = {}, versions = [] }: Schemas['ShowDeploymentResponse']): string {
  if (d.gateways_missing) return 'failed'
  if (d.trial) return 'running'
  const blocked = d.reason && d.replicas && !d.ready_versions?.includes(d.version ?? 0)
  return versions.length > 0 && !blocked ? 'succeeded' : 'failed'
}
