// Package runview reads runs on the client side: it watches a run across leader changes, and looks up its steps,
// outputs and task names.
//
// The command line and the drill runner share it. Start with Watch.
package runview

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/workflow/loops"
)

// Watch sends updates of a run to the channel until the run finishes or ctx is canceled. It reconnects after a leader
// change.
func Watch(ctx context.Context, client weirv1.ControlClient, run string, updates chan<- *weirv1.WatchRunResponse) error {
	seen := false
	for {
		stream, err := client.WatchRun(ctx, &weirv1.WatchRunRequest{Run: run})
		for err == nil {
			var update *weirv1.WatchRunResponse
			if update, err = stream.Recv(); err != nil {
				break
			}
			select {
			case updates <- update:
			case <-ctx.Done():
				return ctx.Err()
			}
			run, seen = update.GetRun().GetId(), true
			if update.GetRun().GetEndedAt() != nil {
				return nil
			}
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if code := status.Code(err); code != codes.Unavailable && (!errors.Is(err, io.EOF) || !seen) {
			return err
		}
		if !wait.Sleep(ctx, 200*time.Millisecond) {
			return ctx.Err()
		}
	}
}

// Step returns a step of the run, or nil.
func Step(run *weirv1.Run, name string) *weirv1.Step {
	i := slices.IndexFunc(run.GetSteps(), func(s *weirv1.Step) bool { return s.GetName() == name })
	if i < 0 {
		return nil
	}
	return run.GetSteps()[i]
}

// HasCheckpoint reports whether a step of the run has a checkpoint to resume from.
func HasCheckpoint(run *weirv1.Run) bool {
	return slices.ContainsFunc(run.GetSteps(), func(s *weirv1.Step) bool { return s.GetCheckpoint() != nil })
}

// ChildrenHint points a user who finds nothing in a run to its child runs. It returns "" if there are none.
func ChildrenHint(run *weirv1.Run) string {
	for _, step := range run.GetSteps() {
		if loops.IsLarge(step.GetChildren()) {
			return fmt.Sprintf("try a child run, which 'weir run items %d --step %s' lists", run.GetNumber(), step.GetName())
		}
		for _, child := range step.GetChildren().GetList() {
			if child.GetNumber() != 0 {
				return fmt.Sprintf("try a child run such as %d, which 'weir run ls --of %d' lists", child.GetNumber(), run.GetNumber())
			}
		}
	}
	return ""
}

// DecodeOutput decodes an output of a step.
func DecodeOutput(step *weirv1.Step, name string, value any) error {
	text, ok := step.GetOutputs()[name]
	if !ok {
		return fmt.Errorf("step %s has no output %s", step.GetName(), name)
	}
	return json.Unmarshal([]byte(text), value)
}

// TaskName returns the label of a log line's task, prefixed with the run number if the line has one.
func TaskName(line interface {
	GetRun() uint64
	GetTaskId() string
},
) string {
	if line.GetRun() == 0 {
		return shortTaskID(line.GetTaskId())
	}
	return fmt.Sprintf("run %d %s", line.GetRun(), shortTaskID(line.GetTaskId()))
}

// shortTaskID abbreviates a task ID to a form such as "train/ps/0", with the suffix "#N" for incarnations after the
// first.
func shortTaskID(id string) string {
	parts := strings.Split(id, "/")
	if len(parts) != 6 {
		return id
	}
	name := path.Join(parts[1], parts[3], parts[4])
	if parts[5] != "1" {
		name += "#" + parts[5]
	}
	return name
}
