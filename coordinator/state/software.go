package state

import (
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/protobuf/proto"
)

// The result of a step that runs the user's code also depends on what its node has installed, which is known only when the
// step has a node. The leader thus attaches the cached results to the queued step, each with its software digest.
// The agent of the first process compares them with the node's software, and reports a cache hit instead of starting.

// softwareCheck returns what the agent of a task has to inspect, or nil.
func (o taskRef) softwareCheck() *weirv1.SoftwareCheck {
	if o.step == nil || o.id.Role == weirv1.Role_ROLE_PS || !workflow.RecordsSoftware(o.run, o.step) {
		return nil
	}
	// Only the first node of a job runs its script, and a worker needs a directory for the user's code.
	if o.step.Job != nil && (o.id.Index > 0 || !o.step.Reuse) || o.id.Role == weirv1.Role_ROLE_WORKER && !o.run.OwnFolders {
		return nil
	}
	check := &weirv1.SoftwareCheck{Cacheable: o.step.Reuse}
	for _, cached := range o.step.Cached {
		if o.id.Index == 0 {
			check.Cached = append(check.Cached, cached.Software)
		}
	}
	return check
}

// offerCached attaches a cached result to a step.
func (c change) offerCached(run *weirv1.Run, step *weirv1.Step, r *weirv1.Reuse) {
	step.Cached = slices.DeleteFunc(step.Cached, func(cached *weirv1.CachedResult) bool { return cached.Software == r.Software })
	step.Cached = append(step.Cached, &weirv1.CachedResult{Software: r.Software, Outputs: r.Outputs, From: r.From})
	c.touch(run)
}

// reportsNewSoftware reports whether the software of a task changes what its step has recorded.
func (m *Machine) reportsNewSoftware(o taskRef, reported *weirv1.Software) bool {
	if reported == nil || o.step == nil || !m.Has(RuleFlow) || !o.isCurrent() {
		return false
	}
	known := o.step.Software
	return known == nil || known.Digest != reported.Digest && !known.Mixed
}

// recordSoftware records the software of a task. A single command without a checkpoint starts from scratch, so only its
// last process counts.
func (c change) recordSoftware(o taskRef, reported *weirv1.Software) {
	if !c.reportsNewSoftware(o, reported) {
		return
	}
	if o.step.Software == nil || o.id.Role == weirv1.Role_ROLE_COMMAND && o.step.Gang == nil && o.step.Checkpoint == nil {
		o.step.Software = proto.CloneOf(reported)
	} else {
		o.step.Software.Mixed = true
	}
	c.touch(o.run)
}

// cacheHit returns the cached result that the status of a task selects, or nil.
func (c change) cacheHit(o taskRef, status *weirv1.TaskStatus) *weirv1.CachedResult {
	for _, cached := range o.step.Cached {
		if status.CacheHit && cached.Software == status.Software.GetDigest() && c.Has(RuleFlow) {
			return cached
		}
	}
	return nil
}

// inlineOutputs returns the outputs of a run that must be stored inline in the state, because loops or conditions of
// the run or its ancestors read them.
func (m *Machine) inlineOutputs(run *weirv1.Run) []string {
	names := workflow.LookedAt(run)
	id, _, _ := strings.Cut(run.Parent, "/")
	if parent := m.lookup.runs[id]; parent != nil {
		names = append(names, workflow.LookedAtThrough(run, m.inlineOutputs(parent.run))...)
		slices.Sort(names)
	}
	return slices.Compact(names)
}
