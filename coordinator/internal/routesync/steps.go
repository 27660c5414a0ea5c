package routesync

import (
	"context"
	"fmt"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// StepTimeout is how long a deploy step waits for the gateways.
const StepTimeout = 10 * time.Second

// Steps bounds the wait of each deploy step. The zero value is ready to use, by one goroutine.
type Steps struct {
	deadlines map[stepKey]time.Time
}

type stepKey struct {
	run, step string
	attempt   uint32
}

func keyOf(d *weirv1.Deploying) stepKey { return stepKey{d.RunId, d.Step, d.Attempt} }

// Await calls await once to get the nodes with lagging gateways, and returns the waiting steps that can finish. If no
// gateway lags, all steps can finish. Otherwise only the steps that have timed out can finish, with a warning in Problem.
func (s *Steps) Await(ctx context.Context, waiting []*weirv1.Deploying, await func(context.Context) []string) (ended []*weirv1.Deploying) {
	deadlines := make(map[stepKey]time.Time)
	latest := time.Now().Add(StepTimeout)
	first := latest
	for _, step := range waiting {
		deadline, known := s.deadlines[keyOf(step)]
		if !known {
			deadline = latest
		}
		deadlines[keyOf(step)] = deadline
		if deadline.Before(first) {
			first = deadline
		}
	}
	s.deadlines = deadlines
	ctx, cancel := context.WithDeadline(ctx, first)
	defer cancel()
	lagging := await(ctx)
	if len(lagging) == 0 {
		return waiting
	}
	const maxNames = 10
	names := strings.Join(lagging[:min(len(lagging), maxNames)], ", ")
	if len(lagging) > maxNames {
		names += fmt.Sprintf(" and %d more", len(lagging)-maxNames)
	}
	for _, step := range waiting {
		if !time.Now().Before(deadlines[keyOf(step)]) {
			step.Problem = "gateway on " + names + ": has not confirmed the change and may still use the previous routes"
			ended = append(ended, step)
		}
	}
	return ended
}
