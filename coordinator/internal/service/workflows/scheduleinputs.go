package workflows

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/inputfiles"
	"github.com/weir-ml/weir/coordinator/internal/ownership"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/blob/bucket"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/stateview"
	"github.com/weir-ml/weir/workflow"
)

// A file input of a schedule is live or fixed (V22). The schedule stores the names of the live inputs, and the files of the
// fixed ones. Schedules from before log format 12 have no live inputs.

var errScheduleReplaced = errors.New("the schedule was replaced while its files were read")

// recorder returns the recorder for the team of the call.
func (c *call) recorder() inputfiles.Recorder {
	store := c.content().Store
	if ownership.HasSeveralTeams(c.Term) {
		store = c.content().StoreOwned
	}
	access := ownership.AccessOfRun(c.Term, &weirv1.Run{Team: c.Team()})
	return inputfiles.Recorder{Access: access, Nodes: c.files, SingleUser: c.Config().Development, Store: store, Digests: c.Blobs()}
}

// pathInputs returns the inputs whose files can change, which excludes the outputs of steps.
func pathInputs(inputs []workflow.NeededFile) []workflow.NeededFile {
	return slices.DeleteFunc(slices.Clone(inputs), func(input workflow.NeededFile) bool { return strings.HasPrefix(input.Path, cas.PathScheme) })
}

// separateLiveInputs returns the names of the live inputs of a new schedule, and removes their files from its request.
// It refuses an input that is not fixed unless the cluster can read it in place.
func (c *call) separateLiveInputs(ctx context.Context, request *weirv1.SubmitRunRequest, inputs []workflow.NeededFile, fixed []string) ([]string, error) {
	for _, name := range fixed {
		if !slices.ContainsFunc(inputs, func(input workflow.NeededFile) bool { return input.Input == name }) {
			return nil, status.Errorf(codes.InvalidArgument, "fixed input %s: the workflow has no file input of that name whose value is a path or a URL", name)
		}
	}
	var live, kept []workflow.NeededFile
	for _, input := range pathInputs(inputs) {
		if slices.Contains(fixed, input.Input) {
			kept = append(kept, input)
		} else {
			live = append(live, input)
		}
	}
	for _, input := range kept {
		if err := c.completeFixedInput(ctx, request, input); err != nil {
			return nil, status.Errorf(codes.InvalidArgument, "fixed input %s: %v", input.Input, err)
		}
	}
	var names []string
	for _, input := range live {
		if err := c.checkLiveInput(ctx, request, input, kept); err != nil {
			return nil, err
		}
		names = append(names, input.Input)
	}
	request.Files = slices.DeleteFunc(request.Files, func(file *weirv1.InputFile) bool {
		return slices.ContainsFunc(live, func(input workflow.NeededFile) bool { return source.Includes(input.Path, file.Path) })
	})
	slices.Sort(names)
	return names, nil
}

// completeFixedInput records the objects of a fixed input in a bucket, unless the client has. Otherwise steps would list them.
func (c *call) completeFixedInput(ctx context.Context, request *weirv1.SubmitRunRequest, input workflow.NeededFile) error {
	if len(source.Select(input.Path, request.Files)) > 0 {
		return nil
	}
	if !bucket.IsURL(input.Path) {
		return fmt.Errorf("the request has no files for %s; upload them, and list them in run.files", input.Path)
	}
	recording, err := c.recorder().Record(ctx, input)
	request.Files = append(request.Files, recording.Files...)
	return err
}

// checkLiveInput returns a gRPC status unless runs can list an input.
func (c *call) checkLiveInput(ctx context.Context, request *weirv1.SubmitRunRequest, input workflow.NeededFile, fixed []workflow.NeededFile) error {
	markFixed := fmt.Sprintf("give every run the files that it has now with --fixed %s (fixed_inputs in Python and HTTP)", input.Input)
	if !c.AwaitRule(ctx, rules.Chains) {
		return status.Errorf(codes.FailedPrecondition, "input %s: runs cannot read its current files until all coordinators are upgraded; "+
			"upgrade them, or %s", input.Input, markFixed)
	}
	var submitted []*weirv1.InputFile
	if request.Base == "" { // The files of a base may have changed long ago.
		submitted = source.Select(input.Path, request.Files)
	}
	files, err := c.recorder().Check(ctx, input, submitted)
	if err != nil {
		return status.Errorf(codes.InvalidArgument, "input %s: the cluster cannot read it in place, so runs would miss its changes: %v; "+
			"move it to a bucket or a shared file system, register it with 'weir data add', or %s", input.Input, err, markFixed)
	}
	for _, other := range fixed { // A run records one version of each path.
		if len(source.Select(other.Path, files)) > 0 {
			return status.Errorf(codes.InvalidArgument, "input %s shares files with the fixed input %s; mark both as fixed, or neither",
				input.Input, other.Input)
		}
	}
	return nil
}

// withCurrentFiles returns the request for the run of a firing, with the files that its live inputs have now.
func (c *call) withCurrentFiles(ctx context.Context, due stateview.Due) (*weirv1.SubmitRunRequest, error) {
	if len(due.LiveInputs) == 0 {
		return due.Request, nil
	}
	request, err := c.addLiveFiles(ctx, proto.CloneOf(due.Request), due.LiveInputs)
	var current []*weirv1.Schedule
	c.View(func(m *state.Machine) { current = stateview.Schedules(m, due.Schedule) })
	if len(current) == 0 || !current[0].CreatedAt.AsTime().Equal(due.CreatedAt) {
		return nil, errScheduleReplaced
	}
	return request, err
}

func (c *call) addLiveFiles(ctx context.Context, request *weirv1.SubmitRunRequest, live []string) (*weirv1.SubmitRunRequest, error) {
	compiled, err := workflow.Compile(request.SpecName, request.Spec, workflow.Options{Inputs: request.Inputs, Workflows: request.Workflows})
	if err != nil {
		return nil, err
	}
	isRecorded := make(map[string]bool) // Two inputs may include the same file.
	for _, file := range request.Files {
		isRecorded[file.Path] = true
	}
	for _, input := range compiled.FileInputs() {
		if !slices.Contains(live, input.Input) {
			continue
		}
		recording, err := c.recorder().Record(ctx, input)
		if err != nil {
			return nil, fmt.Errorf("input %s: %w", input.Input, err)
		}
		request.Fresh = request.Fresh || recording.HasHidden
		for _, file := range recording.Files {
			if !isRecorded[file.Path] {
				isRecorded[file.Path], request.Files = true, append(request.Files, file)
			}
		}
	}
	return request, nil
}

// mustWait reports whether a firing stays pending after an error of withCurrentFiles. Without nodes it waits, as its run
// would, up to its deadline.
func mustWait(ctx context.Context, due stateview.Due, err error) bool {
	if errors.Is(err, inputfiles.ErrNoNodes) {
		return due.Firing.DeadlineAt == nil || time.Now().Before(due.Firing.DeadlineAt.AsTime())
	}
	return errors.Is(err, errScheduleReplaced) || (err != nil && ctx.Err() != nil)
}

// fixedInputs returns the inputs of a schedule that name the files that it has stored.
func fixedInputs(s *weirv1.Schedule, files []*weirv1.InputFile) (fixed []string) {
	inputs := s.Request.GetInputs()
	for _, name := range slices.Sorted(maps.Keys(inputs)) {
		var path string
		if json.Unmarshal([]byte(inputs[name]), &path) != nil || path == "" {
			continue
		}
		if slices.ContainsFunc(files, func(file *weirv1.InputFile) bool { return source.Includes(path, file.Path) }) {
			fixed = append(fixed, name)
		}
	}
	return fixed
}
