package runs

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/checkpoint/command/download"
	"github.com/weir-ml/weir/coordinator/internal/ownership"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/security/scope"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/runview"
	"github.com/weir-ml/weir/workflow"
)

// checkpointOutput names the checkpoint of a step that has no output with this name.
const checkpointOutput = "checkpoint"

const pullAdvice = "register it with an 'export' step, and download it with 'weir model pull'"

// salvage opens what a run has in place of a current output: the output from before a retry, or a part of a checkpoint. A
// name such as fit.model@30 selects the checkpoint at a training step. For an unknown name, it returns notFound.
func (c *call) salvage(ctx context.Context, run *weirv1.Run, name string, notFound error) (download.Download, error) {
	if d, err := c.openEarlier(ctx, run, name); status.Code(err) != codes.NotFound {
		return d, err
	}
	name, at, _ := strings.Cut(name, "@")
	stepName, output, _ := strings.Cut(name, ".")
	step := runview.Step(run, stepName)
	pattern, isDeclared := declaredFiles(step)[output]
	traits := workflow.TraitsOf(step.GetOperator())
	switch {
	case step == nil || step.Children != nil || strings.Contains(at, ":"):
		return download.Download{}, notFound
	case traits.BuiltInLoop() && (output == checkpointOutput || output == "model"):
		return download.Download{}, status.Errorf(codes.NotFound, "step %s: the model of a training job is not a file; %s", stepName, pullAdvice)
	case !isDeclared && output != checkpointOutput:
		return download.Download{}, notFound
	case traits.Trains:
		return download.Download{}, status.Errorf(codes.NotFound, "step %s: only its script can read the checkpoints of a custom loop; "+
			"save the weights to an output in 'files', and finish a failed run with 'weir run retry %d'", stepName, run.Number)
	case isDeclared && !step.Reproducible:
		return download.Download{}, status.Errorf(codes.NotFound, "step %s: without 'reproducible: true', its files are stored only when it succeeds; "+
			"download what it has saved with 'weir run fetch %d %[1]s.checkpoint'", stepName, run.Number)
	}
	return c.openCheckpoint(ctx, run, step, at, pattern)
}

// openEarlier opens an output from before a retry.
func (c *call) openEarlier(ctx context.Context, run *weirv1.Run, name string) (d download.Download, err error) {
	earlier := &weirv1.Run{Outputs: run.EarlierOutputs}
	for _, step := range run.Steps {
		earlier.Steps = append(earlier.Steps, &weirv1.Step{Name: step.Name, Operator: step.Operator, Children: step.Children, Outputs: step.EarlierOutputs})
	}
	file, err := fileOf(earlier, name)
	if err == nil {
		d, err = openFile(ctx, ownership.StoreOfRun(c.Term, run), file)
	} else if value := valueOfOutput(earlier, name); value != "" {
		d, err = c.openValue(ctx, run, name, value)
	}
	d.Warnings = append(d.Warnings, fmt.Sprintf("%s is from before the retry of run %d, which has not produced a new one", name, run.Number))
	return d, err
}

// declaredFiles returns the setting "files" of a step that runs a command.
func declaredFiles(step *weirv1.Step) map[string]string {
	var config struct {
		Files map[string]string `json:"files"`
	}
	_ = json.Unmarshal([]byte(step.GetConfig()), &config) // Other steps declare no files.
	return config.Files
}

// openCheckpoint opens a checkpoint of a command or, unless pattern is empty, an output in it.
func (c *call) openCheckpoint(ctx context.Context, run *weirv1.Run, step *weirv1.Step, at, pattern string) (d download.Download, err error) {
	saved, err := c.findCheckpoint(ctx, run, step, at)
	if err != nil {
		return d, err
	}
	// A task has reported the key of the manifest, so it could be that of another run.
	store := scope.New(c.Blobs(), &weirv1.TaskScope{Team: access.TeamName(run.Team), Readable: []string{"checkpoints/" + saved.Training + "/"}})
	subject := fmt.Sprintf("the checkpoint of %s at step %s", step.Name, trainingStepOf(saved))
	advice := "let the script save its model in a fork; see 'weir run fork --help'"
	if pattern == "" {
		d, err = download.Checkpoint(ctx, store, saved)
	} else {
		d, err = download.Output(ctx, store, saved, pattern)
		d.Warnings = append(d.Warnings, fmt.Sprintf("this is from %s, and has only what the training loop of rank 0 had written by then", subject))
		advice = fmt.Sprintf("download the weights with 'weir run fetch %d %s.checkpoint'", run.Number, step.Name)
	}
	switch {
	case errors.As(err, new(download.UnavailableError)):
		return d, status.Errorf(codes.NotFound, "%s: %v; %s", subject, err, advice)
	case errors.Is(err, blob.ErrNotFound):
		return d, status.Errorf(codes.NotFound, "%s has expired or was removed", subject)
	case err != nil:
		return d, fmt.Errorf("read %s: %w", subject, err)
	}
	if pattern == "" && saved.Shared {
		d.File.Name = step.Name + "-" + trainingStepOf(saved)
	}
	return d, nil
}

// findCheckpoint returns the checkpoint of a step at a training step, or the newest if at is empty.
func (c *call) findCheckpoint(ctx context.Context, run *weirv1.Run, step *weirv1.Step, at string) (*weirv1.Checkpoint, error) {
	if source, _, isReused := strings.Cut(step.ReusedFrom, "/"); isReused {
		return nil, status.Errorf(codes.NotFound, "step %s was reused, and has no checkpoints; fetch those of run %s", step.Name, source)
	}
	checkpoints, err := c.runs().Checkpoints(ctx, run.Id)
	if err != nil {
		return nil, err
	}
	var available []string
	for _, saved := range slices.Backward(checkpoints) {
		if saved.Training != run.Id+"/"+step.Name {
			continue
		}
		if at == "" || at == trainingStepOf(saved) {
			return saved, nil
		}
		available = append(available, trainingStepOf(saved))
	}
	if len(available) > 0 {
		return nil, status.Errorf(codes.NotFound, "step %s has no checkpoint at step %s (available: %s)", step.Name, at, strings.Join(available, ", "))
	}
	return nil, status.Errorf(codes.NotFound, "step %s has no checkpoints: it has saved none, or they were removed; 'weir run show %d' lists the outputs",
		step.Name, run.Number)
}

// trainingStepOf returns the step that 'weir checkpoint ls' shows for a checkpoint.
func trainingStepOf(saved *weirv1.Checkpoint) string {
	return strconv.FormatUint(*cmp.Or(saved.CommittedStep, &saved.Version), 10)
}
