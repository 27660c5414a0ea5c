package runs

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/lookup"
	"github.com/weir-ml/weir/coordinator/internal/looppages"
	"github.com/weir-ml/weir/coordinator/internal/ownership"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/workflow"
	"github.com/weir-ml/weir/workflow/loops"
)

// ListLoopItems returns a page of the items of a loop.
func (h Handler) ListLoopItems(ctx context.Context, request *weirv1.ListLoopItemsRequest) (*weirv1.ListLoopItemsResponse, error) {
	c := h.newCall(ctx)
	run, err := c.runs().Find(ctx, request.GetRun())
	if err != nil {
		return nil, err
	}
	step, err := findLoop(run, request.GetStep())
	if err != nil {
		return nil, err
	}
	response := &weirv1.ListLoopItemsResponse{Step: step.Name, Total: uint32(loops.Count(step.Children).Total)}
	limit := min(cmp.Or(int(request.GetLimit()), loops.PageRows), loops.PageRows)
	bytes := 0
	pages := looppages.New(ownership.StoreOfRun(c.Term, run))
	err = pages.Rows(ctx, step.Children, int(request.GetStart()), request.GetFailed(), func(row *weirv1.Child) bool {
		if len(response.Items) == limit || bytes > lookup.PageBytes {
			response.Next = row.Index
			return false
		}
		response.Items, bytes = append(response.Items, row), bytes+proto.Size(row)
		return true
	})
	return response, err
}

// findLoop returns the loop with the given name, or the only loop of a run if name is empty.
func findLoop(run *weirv1.Run, name string) (*weirv1.Step, error) {
	var steps []*weirv1.Step
	var names, nested []string
	for _, step := range run.Steps {
		if step.Children.GetLoop() {
			steps, names = append(steps, step), append(names, step.Name)
		} else if number := loops.Row(step.Children, 0).GetNumber(); number > 0 && (name == "" || name == step.Name) {
			nested = append(nested, fmt.Sprintf("'weir run items %d' (step %s)", number, step.Name))
		}
	}
	switch i := slices.Index(names, name); {
	case i >= 0:
		return steps[i], nil
	case len(nested) > 0 && (len(steps) == 0 || name != ""):
		return nil, status.Errorf(codes.InvalidArgument, "run %d: the loops of a sub-workflow belong to its child run; try %s",
			run.Number, strings.Join(nested, " or "))
	case len(steps) == 0:
		return nil, status.Errorf(codes.NotFound, "run %d: it has no loop; 'weir run show %[1]d' lists its steps", run.Number)
	case name == "" && len(steps) == 1:
		return steps[0], nil
	}
	return nil, status.Errorf(codes.InvalidArgument, "run %d: specify one of its loops as the step: %s", run.Number, strings.Join(names, ", "))
}

// loopWatchInterval is the least time between two updates of a run with an active large loop.
const loopWatchInterval = 250 * time.Millisecond

func hasActiveLargeLoop(run *weirv1.Run) bool {
	return slices.ContainsFunc(run.Steps, func(s *weirv1.Step) bool { return loops.IsLarge(s.Children) && !workflow.StepEnded(s.State) })
}

// paceLargeLoops delays the next update of a watched run that changes with every item of a large loop.
func paceLargeLoops(ctx context.Context, run *weirv1.Run) {
	if hasActiveLargeLoop(run) {
		wait.Sleep(ctx, loopWatchInterval)
	}
}
