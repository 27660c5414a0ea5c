package trace

import (
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/schedule"
	"github.com/weir-ml/weir/state/schedule/replay"
)

// Policy is a named scheduling policy.
type Policy struct {
	Name string
	// Settings may be nil, for the defaults.
	Settings *weirv1.QueueSettings
	// Plain policies ignore priorities and never preempt.
	Plain bool
}

// Baselines returns the two textbook policies: first come, first served, and EASY backfilling (Lifka 1995). Neither
// ages jobs.
func Baselines() []Policy {
	never := durationpb.New(horizon)
	return []Policy{
		{"fcfs", &weirv1.QueueSettings{ByArrival: true, NoBackfill: true, Patience: never}, true},
		{"backfill", &weirv1.QueueSettings{ByArrival: true, Patience: never}, true},
	}
}

// Costs holds the overheads of a preemption, as in replay.Setup.
type Costs struct{ Handover, Restart time.Duration }

var errHorizon = errors.New("the jobs would take more than 100 years on these nodes; use more nodes or a shorter trace")

// Replay runs the jobs of a trace on its nodes without modifying the trace. It calls progress with each change in the
// number of started jobs.
func (p Policy) Replay(ctx context.Context, t *Trace, costs Costs, progress func(more int)) ([]replay.Outcome, error) {
	jobs := t.Jobs
	if p.Plain {
		jobs = slices.Clone(jobs)
		for i := range jobs {
			jobs[i].Priority, jobs[i].Preemptible = weirv1.Priority_PRIORITY_NORMAL, false
		}
	}
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	outcomes, err := replay.Run(ctx, replay.Setup{
		Nodes: t.Nodes, Settings: p.Settings, Handover: costs.Handover, Restart: costs.Restart,
		Watch: func(now time.Duration, plan *schedule.Plan, _ map[int]*schedule.Allocation) {
			progress(len(plan.Started) - len(plan.Preemptions))
			if now > horizon {
				stop(errHorizon)
			}
		},
	}, jobs)
	if cause := context.Cause(ctx); cause != nil {
		return nil, cause
	}
	return outcomes, err
}
