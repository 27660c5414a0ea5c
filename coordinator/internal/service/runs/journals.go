package runs

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/job/journal"
	"github.com/weir-ml/weir/state/runview"
)

// compareJournals finds where the reproducible commands of two runs part. steps has the name of one in each run.
func (c *call) compareJournals(ctx context.Context, runs, steps []string) (*weirv1.JournalComparison, error) {
	if len(runs) != 2 || len(steps) != 2 {
		return nil, status.Error(codes.InvalidArgument, "journals: specify two runs, and one step of each")
	}
	var journals [2]*journal.Journal
	for i, name := range runs {
		run, err := c.runs().Find(ctx, name)
		if err != nil {
			return nil, err
		}
		step := runview.Step(run, steps[i])
		if !step.GetReproducible() {
			return nil, status.Errorf(codes.InvalidArgument, "run %d has no reproducible command %q; compare two such commands", run.Number, steps[i])
		}
		if step.ReusedFrom != "" {
			return nil, status.Errorf(codes.InvalidArgument, "run %d has reused the result of %s; compare that run instead", run.Number, step.ReusedFrom)
		}
		journals[i] = journal.Of(c.Blobs(), run, step)
	}
	return journal.Compare(ctx, journals[0], journals[1])
}
