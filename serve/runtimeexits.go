package serve

import weirv1 "github.com/weir-ml/weir/api/weir/v1"

// maxPendingExits bounds the runtime exits that wait for the reconciler, and those that wait to be sent. Further ones are
// only logged.
const maxPendingExits = 64

// runtimeExit is the unexpected exit of the program that runs the version at a prefix.
type runtimeExit struct{ prefix, cause string }

// notifyRuntimeExit asks the reconciler to report an exit. It never blocks.
func (p *Process) notifyRuntimeExit(prefix, cause string) {
	if p.draining.Load() { // The signal that stops this process may also reach its programs.
		return
	}
	select {
	case p.runtimeExits <- runtimeExit{prefix, cause}:
	default:
	}
}

// reportRuntimeExit queues a report for each deployment that serves the version, or one without a deployment.
func (r *reconciler) reportRuntimeExit(exit runtimeExit) {
	var reports []*weirv1.RuntimeExit
	for deployment, desired := range r.desired {
		for _, w := range desired {
			if w.version.GetPrefix() == exit.prefix {
				reports = append(reports, &weirv1.RuntimeExit{Deployment: deployment, Version: w.version.GetVersion(), Cause: exit.cause})
				break
			}
		}
	}
	if reports == nil {
		reports = append(reports, &weirv1.RuntimeExit{Cause: exit.cause})
	}
	r.statuses.mu.Lock()
	r.statuses.exits = append(r.statuses.exits, reports[:min(len(reports), maxPendingExits-len(r.statuses.exits))]...)
	r.statuses.mu.Unlock()
	r.statuses.wake()
}
