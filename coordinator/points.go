package coordinator

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/series"
	"github.com/weir-ml/weir/workflow"
)

// maxPoints is how many points are in a page: together they stay below the limit of a message.
const maxPoints = 5000

// ListPoints reads from the blob store what workers and agents have written there.
func (s *controlService) ListPoints(ctx context.Context, request *weirv1.ListPointsRequest) (*weirv1.ListPointsResponse, error) {
	t := callOf(ctx).term
	run, err := t.findRun(ctx, request.GetRun())
	if err != nil {
		return nil, err
	}
	// The state comes first: what is told before a run ends is read after it.
	response := &weirv1.ListPointsResponse{Over: workflow.RunEnded(run.State), Step: request.GetStep()}
	tellers, err := t.tellers(ctx, run)
	if err != nil {
		return nil, err
	}
	response.Steps = slices.Sorted(maps.Keys(tellers))
	isStep := func(step *weirv1.Step) bool { return step.Name == response.Step }
	switch {
	case response.Step == loggedStep && run.GetLogged() != nil:
	case response.Step != "" && !slices.ContainsFunc(run.Steps, isStep):
		return nil, status.Errorf(codes.NotFound, "run %d has no step %q", run.Number, response.Step)
	case response.Step == "" && run.GetLogged().GetAlone():
		response.Step = loggedStep
	case response.Step == "" && len(response.Steps) > 1:
		return nil, status.Errorf(codes.InvalidArgument, "run %d has several steps with metrics; choose one of %s", run.Number, strings.Join(response.Steps, ", "))
	case response.Step == "" && len(response.Steps) == 1:
		response.Step = response.Steps[0]
	}
	if !slices.Contains(response.Steps, response.Step) {
		return response, nil // It has told nothing yet.
	}
	from := tellers[response.Step]
	limit := maxPoints
	if n := int(request.GetLimit()); n > 0 {
		limit = min(n, limit)
	}
	first := request.GetAfter()
	if first > 0 {
		first++
	}
	return response, s.readSeries(ctx, from, func(curve *series.Series) error {
		var page []series.Point
		page, response.More = curve.Points(first, limit)
		for _, p := range page {
			point := &weirv1.Point{Step: p.Step, Values: p.Values}
			if !p.Time.IsZero() {
				point.Time = timestamppb.New(p.Time)
			}
			response.Points = append(response.Points, point)
		}
		return nil
	})
}

// teller is a step that has told something, and its run.
type teller struct {
	run  *weirv1.Run
	step string
}

// loggedStep stands for the step of what programs log to a run.
const loggedStep = "logged"

// readSeries calls f with what a step has told. f must neither change nor keep it.
func (c *Coordinator) readSeries(ctx context.Context, from teller, f func(*series.Series) error) error {
	if from.step == loggedStep && from.run.GetLogged() != nil {
		return c.histories.ReadSeries(ctx, from.run.GetId(), f)
	}
	return c.shelf.Read(ctx, from.run.GetId(), from.step, f)
}

// tellers returns those of a run by the names of its steps. A step that took its outputs from another run has that one's points.
func (t *term) tellers(ctx context.Context, run *weirv1.Run) (map[string]teller, error) {
	own, err := series.Steps(ctx, t.blobs, run.Id)
	if err != nil {
		return nil, err
	}
	found := make(map[string]teller)
	for _, name := range own {
		found[name] = teller{run, name}
	}
	if len(run.GetLogged().GetMetrics()) > 0 {
		found[loggedStep] = teller{run, loggedStep}
	}
	for _, step := range run.Steps {
		number, name, reused := strings.Cut(step.ReusedFrom, "/")
		if !reused {
			continue
		}
		earlier, err := t.findRun(ctx, number)
		if status.Code(err) == codes.NotFound || errors.Is(err, state.ErrNotFound) {
			continue // It was forgotten, and its points with it.
		} else if err != nil {
			return nil, err
		}
		told, err := series.Steps(ctx, t.blobs, earlier.Id)
		if err != nil {
			return nil, err
		}
		if slices.Contains(told, name) {
			found[step.Name] = teller{earlier, name}
		}
	}
	return found, nil
}
