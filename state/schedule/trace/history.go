package trace

import (
	"cmp"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/state/schedule"
	"github.com/weir-ml/weir/state/schedule/replay"
	"github.com/weir-ml/weir/workflow"
)

// History builds a trace from a Weir cluster's runs. Each step with processes becomes a job that is submitted when the
// step was queued. The zero value is ready to use.
type History struct{ c collector }

// Add adds the steps of a run. For a step that was preempted or retried, the run records only the last wait.
func (h *History) Add(run *weirv1.Run) error {
	for _, step := range run.GetSteps() {
		switch {
		case len(step.Groups) == 0 || step.Children != nil || step.ReusedFrom != "" || step.QueuedAt == nil: // It never requested resources.
		case step.EndedAt == nil:
			h.c.skip(NotEnded)
		case step.StartedAt == nil:
			h.c.skip(NeverStarted)
		case len(step.Tasks) == 0: // Its work was done by a deployment's replicas or an array's tasks.
		default:
			if err := h.c.add(jobOf(run, step)); err != nil {
				return err
			}
		}
	}
	return nil
}

// Trace returns the trace of the added runs.
func (h *History) Trace() *Trace { return h.c.finish("history") }

func jobOf(run *weirv1.Run, step *weirv1.Step) (job replay.Job, waited time.Duration) {
	queuedAt := step.QueuedAt.AsTime()
	placedAt := step.StartedAt.AsTime()
	releasedAt := step.EndedAt.AsTime()
	for _, task := range step.Tasks { // A step holds resources from its first placement until its last process exits.
		if endedAt := task.EndedAt.AsTime(); endedAt.After(releasedAt) {
			releasedAt = endedAt
		}
		if endedAt := task.PlacedAt.AsTime(); endedAt.Before(placedAt) && !endedAt.Before(queuedAt) {
			placedAt = endedAt
		}
	}
	priorWork := milliseconds(step.WorkedMs)
	job = replay.Job{
		Team: cmp.Or(run.Team, rbac.DefaultTeam), User: cmp.Or(run.User, anonymous), Priority: run.Priority,
		Submitted: queuedAt.Sub(time.Unix(0, 0)) - priorWork, RunTime: priorWork + max(releasedAt.Sub(placedAt), 0),
		PerNode: int(step.PerNode), WholeNodes: step.WholeNodes,
		Preemptible: !slices.ContainsFunc(step.Groups, func(g *weirv1.TaskGroup) bool { return g.Role == weirv1.Role_ROLE_COMMAND }),
	}
	if step.Preemptible != nil {
		job.Preemptible = *step.Preemptible
	}
	limit := step.TimeoutMs
	if run.TimeoutMs > 0 && !step.OutlivesFailure && (limit == 0 || run.TimeoutMs < limit) {
		limit = run.TimeoutMs
	}
	if limit > 0 {
		job.Limit = milliseconds(limit) + workflow.Grace(step.GraceMs)
	}
	for _, g := range step.Groups {
		if g.Count > 0 {
			job.Groups = append(job.Groups, replay.Group{Role: g.Role, Count: int(g.Count), Each: schedule.FromProto(g.Resources)})
		}
	}
	return job, max(placedAt.Sub(queuedAt), 0)
}

func milliseconds(n uint64) time.Duration {
	return time.Duration(min(n, uint64(horizon.Milliseconds()))) * time.Millisecond
}
