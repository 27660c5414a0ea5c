package jobgen

import (
	"context"
	"crypto/rand"
	"fmt"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/state/runview"
)

// submit starts a run and returns its id.
func (tr *trial) submit(request *weirv1.SubmitRunRequest) string {
	request.RequestId = rand.Text()
	tr.t.Logf("submit: like %q, fork {%v}, settings %v, faults %v", request.Like, request.Fork, request.Settings, request.Faults)
	response, err := tr.Control.SubmitRun(tr.t.Context(), request)
	tr.must(err)
	return response.Run.Id
}

// watch follows a run to its end, and fails the test if it hangs or deadlocks.
func (tr *trial) watch(id string, onUpdate func(*weirv1.Run)) (run *weirv1.Run) {
	ctx, cancel := context.WithTimeout(control.WithFullValues(tr.t.Context()), tr.Timeout)
	defer cancel()
	for run.GetEndedAt() == nil {
		updates, err := tr.Control.WatchRun(ctx, &weirv1.WatchRunRequest{Run: id})
		for err == nil && run.GetEndedAt() == nil {
			var update *weirv1.WatchRunResponse
			if update, err = updates.Recv(); err == nil {
				run = update.Run
				tr.endStream(run)
				onUpdate(run)
			}
		}
		if err != nil && status.Code(err) != codes.Unavailable {
			tr.t.Fatalf("the run hangs: %v\n%s", err, describe(run))
		}
	}
	for _, event := range run.Events {
		if event.GetExit().GetDeadlock() {
			tr.t.Fatalf("the run deadlocked\n%s", describe(run))
		}
	}
	return run
}

// endStream ends the stream of a run, if it has one, with the files that exist.
func (tr *trial) endStream(run *weirv1.Run) {
	if stream := runview.Step(run, "train").GetStream(); stream.GetCount() > 0 && !stream.Ending {
		// The run may have ended. After any other error, the next update repeats the request.
		_, _ = tr.Control.EndStream(tr.t.Context(), &weirv1.EndStreamRequest{RequestId: rand.Text(), Run: run.Id, Step: "train"})
	}
}

// comparedOutputs are those that must not depend on how a job was run.
var comparedOutputs = []string{
	"train.versions", "train.skipped", "train.best", "train.score", "train.loss", "train.digest", "train.weights",
	"final.digest", "predict.table",
}

// result returns all that is deterministic about a run, causes before their effects. No result is a prefix of another.
func (tr *trial) result(run *weirv1.Run) []string {
	lines := []string{run.State.String()}
	if run.State != weirv1.RunState_RUN_STATE_SUCCEEDED {
		return lines
	}
	request := &weirv1.ListPointsRequest{Run: run.Id, Step: "train"}
	for more := true; more; {
		page, err := tr.Control.ListPoints(tr.t.Context(), request)
		tr.must(err)
		for _, point := range page.Points {
			for name := range point.Values {
				if name != "loss" && !strings.HasPrefix(name, "validation_") {
					delete(point.Values, name)
				}
			}
			lines = append(lines, fmt.Sprintf("step %d %v", point.Step, point.Values))
			request.After = point.Step
		}
		more = page.More
	}
	for _, path := range comparedOutputs {
		step, output, _ := strings.Cut(path, ".")
		lines = append(lines, path+" "+runview.Step(run, step).GetOutputs()[output])
	}
	return lines
}

func describe(run *weirv1.Run) string {
	var text strings.Builder
	fmt.Fprintf(&text, "run %d is %v\n", run.GetNumber(), run.GetState())
	for _, event := range run.GetEvents() {
		fmt.Fprintf(&text, "%s %s\n", event.Time.AsTime().Format("15:04:05.000"), event.Message)
	}
	for _, step := range run.GetSteps() {
		if stall := step.GetTrainingStall(); stall != nil {
			fmt.Fprintf(&text, "%s is stalled: %s\n", step.Name, stall.Reason)
		}
	}
	return text.String()
}
