package workflows

import (
	"cmp"
	"context"
	"sync"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/auth"
	"github.com/weir-ml/weir/coordinator/internal/ownership"
	"github.com/weir-ml/weir/internal/blob/bucket"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/internal/security/scope"
)

// bucketChecker returns the function for workflow.Options.Buckets. It applies the policy that the team's tasks get.
func (c *call) bucketChecker(ctx context.Context) func(url string) error {
	team := cmp.Or(c.Team(), auth.CallerTeam(ctx))
	policy := sync.OnceValue(func() *bucket.Policy {
		limits := &weirv1.TaskScope{Team: team}
		ownership.AddBuckets(c.Term, limits)
		return scope.Buckets(limits, c.Config().Storage)
	})
	return func(url string) error {
		if c.Caller() != nil {
			if err := c.Caller().Require(rbac.Viewer, team); err != nil {
				return err
			}
		}
		return policy().CheckWrite(url)
	}
}
