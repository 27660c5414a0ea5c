package coordinator

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/runs/summary"
	"github.com/weir-ml/weir/coordinator/runs/tensorboard"
	"github.com/weir-ml/weir/internal/series"
	"github.com/weir-ml/weir/workflow"
)

// eventCursor says what somebody has of the event files of a run.
type eventCursor struct {
	// Files are by the names of steps.
	Files map[string]eventPlace `json:"files,omitempty"`
	Over  bool                  `json:"over,omitempty"`
}

// eventPlace is the end of a file: its size, and the last training step in it.
type eventPlace struct {
	Offset uint64 `json:"offset"`
	Step   uint64 `json:"step"`
}

// ReadEvents writes event files from the points of a run. Nothing is kept of them: the same points give the same bytes.
func (s *controlService) ReadEvents(ctx context.Context, request *weirv1.ReadEventsRequest) (*weirv1.ReadEventsResponse, error) {
	var known eventCursor
	if next := request.GetNext(); next != "" && json.Unmarshal([]byte(next), &known) != nil {
		return nil, status.Error(codes.InvalidArgument, "invalid cursor in 'next'; pass the value from the previous response")
	}
	if known.Over {
		return &weirv1.ReadEventsResponse{Next: request.GetNext(), Over: true}, nil
	}
	t := callOf(ctx).term
	run, err := t.findRun(ctx, request.GetRun())
	if err != nil {
		return nil, err
	}
	ended := workflow.RunEnded(run.State) // This comes first: what is told before a run ends is read after it.
	tellers, err := t.tellers(ctx, run)
	if err != nil {
		return nil, err
	}
	about, began := summary.Of(run), beganAt(run)
	if known.Files == nil {
		known.Files = make(map[string]eventPlace)
	}
	response, left := new(weirv1.ReadEventsResponse), maxPoints
	add := func(step string, content []byte) {
		place := known.Files[step]
		if len(content) > 0 {
			response.Files = append(response.Files, &weirv1.EventFile{Path: eventPath(run, step, began), Offset: place.Offset, Content: base64.StdEncoding.EncodeToString(content)})
			place.Offset += uint64(len(content))
			known.Files[step] = place
		}
	}
	names := slices.Sorted(maps.Keys(tellers))
	for _, name := range names {
		if left == 0 {
			break
		}
		content, place := []byte(nil), known.Files[name]
		first := place.Step + 1
		if place.Offset == 0 {
			content, first = tensorboard.Begin(began, fmt.Sprintf("%s-%d", run.Workflow, run.Number), about.Params), 0
		}
		err := s.readSeries(ctx, tellers[name], func(series *series.Series) error {
			page, _ := series.Points(first, left)
			for _, p := range page {
				at := p.Time
				if at.IsZero() {
					at = began
				}
				content, place.Step = tensorboard.AppendPoint(content, at, p.Step, p.Values), p.Step
			}
			left -= len(page)
			return nil
		})
		if err != nil {
			return nil, err
		}
		known.Files[name] = place
		add(name, content)
	}
	if ended && left > 0 { // No page was cut short.
		results := resultsOf(run, about)
		for _, name := range names {
			add(name, tensorboard.End(run.EndedAt.AsTime(), known.Files[name].Step, results, run.State == weirv1.RunState_RUN_STATE_SUCCEEDED))
		}
		known.Over, response.Over = true, true
	}
	next, err := json.Marshal(known)
	response.Next = string(next)
	return response, err
}

// resultsOf returns what a run was for: scores, and what its commands hand on. People compare no numbers of records or versions.
func resultsOf(run *weirv1.Run, about *weirv1.RunSummary) map[string]float64 {
	results := make(map[string]float64)
	for name, value := range about.Metrics {
		isResult := name == about.MainMetric
		for _, step := range run.Steps {
			output, ofStep := strings.CutPrefix(name, step.Name+".")
			traits := workflow.TraitsOf(step.Operator)
			isResult = isResult || ofStep && (traits.RunsCommand || traits.Scores && !traits.Compares && output != "records")
		}
		if isResult {
			results[name] = value
		}
	}
	return results
}

func beganAt(run *weirv1.Run) time.Time {
	return cmp.Or(run.GetStartedAt(), run.GetSubmittedAt(), new(timestamppb.Timestamp)).AsTime()
}

var notInPaths = regexp.MustCompile(`[^\w.-]+`)

// eventPath returns where the file of a step belongs. TensorBoard calls it by its folder.
func eventPath(run *weirv1.Run, step string, began time.Time) string {
	plain := func(name string) string { return notInPaths.ReplaceAllString(name, "-") }
	return fmt.Sprintf("%s-%d/%s/events.out.tfevents.%010d.weir", plain(run.Workflow), run.Number, plain(step), began.Unix())
}
