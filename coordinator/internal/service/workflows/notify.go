package workflows

import (
	"cmp"
	"context"

	"github.com/weir-ml/weir/coordinator/internal/auth"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/state"
)

// destinationChecker returns the function for workflow.Options.Destinations. It returns nil for a scheduled run: removing
// a destination must not stop a pipeline, especially since the pipeline could no longer report the failure.
func (c *call) destinationChecker(ctx context.Context) func(name string) error {
	if c.Caller() == nil {
		return nil
	}
	team := cmp.Or(c.Team(), auth.CallerTeam(ctx))
	return func(name string) (err error) {
		if err = c.Caller().Require(rbac.Viewer, team); err == nil {
			c.View(func(m *state.Machine) { err = m.Outboxes().CheckDestination(team, name) })
		}
		return err
	}
}
