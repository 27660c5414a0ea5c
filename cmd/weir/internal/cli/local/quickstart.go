package local

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/runs"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/serving"
	"github.com/weir-ml/weir/cmd/weir/internal/devcluster"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/examples"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/state/explain"
	"github.com/weir-ml/weir/state/runview"
	"github.com/weir-ml/weir/workflow"
)

// NewQuickstartCommand returns the command 'weir quickstart'.
func NewQuickstartCommand() *cobra.Command {
	var opts quickstartOptions
	cmd := &cobra.Command{
		Use:   "quickstart",
		Short: "Run a short demo of training, fault recovery, serving and rewinding",
		Long: `Run a self-contained demo on a temporary local cluster.

The demo trains a handwritten digit classifier and kills a parameter server halfway
through. It deploys the model and requests a prediction. It then rewinds the job to a
step before the fault, trains on from there, and verifies that the two models are
bit-for-bit identical. The cluster and its files are deleted at the end.`,
		Example: `  weir quickstart
  weir quickstart -v       # show every scheduler event
  weir quickstart -o json  # print only the results`,
		Args: cobra.NoArgs,
		RunE: opts.run,
	}
	output.AddFlag(cmd, &opts.format)
	return cmd
}

type quickstartOptions struct{ format output.Format }

func (opts *quickstartOptions) run(cmd *cobra.Command, _ []string) error {
	progressOut := cmd.OutOrStdout()
	if opts.format != "text" {
		progressOut = io.Discard
	}
	result, err := quickstart(cmd.Context(), progressOut, cmdline.IsVerbose(cmd))
	if err != nil {
		return err
	}
	if err := opts.format.Write(cmd.OutOrStdout(), result, func(io.Writer) error { return nil }); err != nil {
		return err
	}
	if !result.Match {
		return errors.New("the two models differ, which is a bug in Weir; report it with the output of 'weir version'")
	}
	return nil
}

// quickstartResult is what 'weir quickstart -o json' prints.
type quickstartResult struct {
	// Accuracy is measured on the test set.
	Accuracy float64 `json:"accuracy"`
	// ModelDigest is the digest of the model trained with the fault, and CleanDigest is the digest of the fault-free
	// model.
	ModelDigest string `json:"model_digest"`
	CleanDigest string `json:"clean_digest"`
	Match       bool   `json:"match"`
	// Versions is the number of training steps.
	Versions uint64 `json:"versions"`
	Restarts uint32 `json:"restarts"`
	// RolledBack is set if the job returned to a checkpoint after the fault. Otherwise it repeated at most one step.
	RolledBack bool `json:"rolled_back"`
	// FenceBefore and FenceAfter are the fences of the assignments before and after the fault.
	FenceBefore uint64     `json:"fence_before"`
	FenceAfter  uint64     `json:"fence_after"`
	Killed      killedTask `json:"killed"`
	// Pids lists the process IDs of the faulty run by role, including the killed process.
	Pids map[string][]uint32 `json:"pids"`
	// Contributions is the number of gradients that the parameter servers accepted from each worker.
	Contributions map[string]uint64 `json:"contributions"`
	// TrainSeconds is the duration of the fault-free training, from the fork. RecoverySeconds is the time from the last
	// training step before the kill to the first one after it.
	TrainSeconds    float64 `json:"train_seconds"`
	RecoverySeconds float64 `json:"recovery_seconds"`
	// Prediction is the deployed model's prediction for a test image whose true class is Label.
	Prediction   string `json:"prediction"`
	Label        string `json:"label"`
	ModelVersion string `json:"model_version"`
}

type killedTask struct {
	Role    string `json:"role"`
	PID     uint32 `json:"pid"`
	Version uint64 `json:"version"`
}

func quickstart(ctx context.Context, out io.Writer, verbose bool) (*quickstartResult, error) {
	dir, err := os.MkdirTemp("", "weir-quickstart-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	if err := os.CopyFS(filepath.Join(dir, "examples"), examples.Digits); err != nil {
		return nil, fmt.Errorf("unpack the example: %w", err)
	}
	fmt.Fprintln(out, "[1/5] Starting a temporary cluster: 3 coordinators and 1 agent")
	d := demo{out: out, verbose: verbose, spec: filepath.Join(dir, "examples", "digits", "digits.yaml")}
	if err := devcluster.With(ctx, devcluster.Options{Directory: filepath.Join(dir, "cluster"), Temporary: dir}, d.run); err != nil {
		return nil, err
	}
	program := "weir"
	if _, err := exec.LookPath(program); err != nil { // It is not installed, as after 'make quickstart'.
		program = os.Args[0]
	}
	fmt.Fprintf(out, `
The temporary cluster has been deleted. To train on your own data:

  %[1]s dev    # keep this running in a second terminal
  %[1]s init my-model --data my-data.csv
  %[1]s submit my-model/workflow.yaml --watch
`, program)
	return &d.result, nil
}

// stepsBeforeFault places the fork between two checkpoints, to show that any step can be reached.
const stepsBeforeFault = 12

// demo holds the state of the quickstart while its cluster runs.
type demo struct {
	out     io.Writer
	verbose bool
	spec    string
	result  quickstartResult
}

func (d *demo) run(ctx context.Context, client weirv1.ControlClient) error {
	submission, err := cmdline.PrepareWorkflow(ctx, d.spec, nil)
	if err != nil {
		return err
	}
	w, request := submission.Workflow, submission.Request
	request.Settings = map[string]string{"train.copies": "2"} // This is the default only on several nodes.
	plan, test, err := d.planTraining(ctx, w, request.GetFiles())
	if err != nil {
		return err
	}
	d.result.Versions = plan.Steps()
	d.result.Killed = killedTask{Role: "ps", Version: plan.Steps() / 2}
	fmt.Fprintf(d.out, "\n[2/5] Training a digit classifier on %d images, with a fault:\n      a parameter server will be killed at step %d of %d\n\n",
		plan.Records, d.result.Killed.Version, plan.Steps())
	request.Faults = []*weirv1.Fault{{Step: "train", Role: weirv1.Role_ROLE_PS, Version: d.result.Killed.Version}}
	faulty, err := d.submit(ctx, client, request)
	if err != nil {
		return err
	}
	if err := d.recordFaultyRun(faulty); err != nil {
		return err
	}
	if err := d.recordRecovery(ctx, client, faulty); err != nil {
		return err
	}
	recovery := "The other server took over, with no rollback: at most one step was repeated."
	if d.result.RolledBack {
		recovery = "The other server had no complete copy yet, so the job returned to its last checkpoint."
	}
	fmt.Fprintf(d.out, "\n  %s\n", recovery)
	if err := d.predict(ctx, client, test); err != nil {
		return err
	}

	fork := &weirv1.ForkRequest{Run: faulty.GetId(), At: d.result.Killed.Version - stepsBeforeFault}
	fmt.Fprintf(d.out, "\n[4/5] Rewinding to step %d, and training on from there without the fault\n\n", fork.At)
	clean, err := d.submit(ctx, client, &weirv1.SubmitRunRequest{RequestId: cmdline.NewRequestID(), Fork: fork})
	if err != nil {
		return err
	}
	return d.compare(clean)
}

// planTraining computes the training plan, which determines the number of steps, and the test set.
func (d *demo) planTraining(ctx context.Context, w *workflow.Workflow, files []*weirv1.InputFile) (dataloader.Plan, dataloader.Dataset, error) {
	var (
		split workflow.SplitConfig
		// The full config type would fail to decode, because its data setting is still an unresolved reference.
		train struct{ Replicas, Batch, Epochs int }
	)
	for _, step := range w.Steps() {
		var err error
		switch traits := workflow.TraitsOf(step.GetOperator()); {
		case traits.Splits:
			err = json.Unmarshal([]byte(step.GetConfig()), &split)
		case traits.BuiltInLoop():
			err = json.Unmarshal([]byte(step.GetConfig()), &train)
		}
		if err != nil {
			return dataloader.Plan{}, dataloader.Dataset{}, err
		}
	}
	description := dataloader.Description{Label: split.Label, Ignore: split.Ignore, Normalize: "none", Holdout: split.Holdout, Seed: w.Seed}
	for _, file := range files {
		description.Files = append(description.Files, dataloader.File{Path: file.GetPath(), SHA256: file.GetSha256()})
	}
	trainSet, testSet, err := dataloader.Describe(ctx, source.Open, description)
	return dataloader.Plan{Records: trainSet.Records, Replicas: train.Replicas, Batch: train.Batch, Epochs: train.Epochs, Seed: w.Seed}, testSet, err
}

// submit submits the workflow and prints its events until it finishes. It returns an error unless the run succeeds.
func (d *demo) submit(ctx context.Context, client weirv1.ControlClient, request *weirv1.SubmitRunRequest) (*weirv1.Run, error) {
	response, err := client.SubmitRun(ctx, request)
	if err != nil {
		return nil, err
	}
	if fork := response.GetRun().GetFork(); fork != nil {
		fmt.Fprintf(d.out, "  Run %d %s.\n\n", response.GetRun().GetNumber(), explain.Fork(fork))
	}
	view := &demoWatcher{demo: d, lines: runs.NewWatcher(d.out, d.verbose)}
	run, err := runs.Follow(ctx, client, response.GetRun().GetId(), view)
	if err != nil {
		return nil, err
	}
	if run.GetState() != weirv1.RunState_RUN_STATE_SUCCEEDED {
		var text strings.Builder
		if err := runs.PrintExplanation(ctx, client, &text, run); err != nil {
			return nil, err
		}
		return nil, fmt.Errorf("run %s %s%s", run.GetId(), output.Enum(run.GetState()), text.String())
	}
	return run, nil
}

// demoWatcher prints the events of a run and records its measurements.
type demoWatcher struct {
	demo  *demo
	lines runs.Watcher
}

// Show implements runs.Watcher.
func (w *demoWatcher) Show(run *weirv1.Run, progress []*weirv1.Progress, leaderless string) {
	w.lines.Show(run, progress, leaderless)
	w.demo.recordContributions(progress)
}

// recordContributions stores the latest contribution counts of the first, faulty run.
func (d *demo) recordContributions(progress []*weirv1.Progress) {
	if d.result.ModelDigest != "" {
		return
	}
	for _, p := range progress {
		d.result.Contributions = make(map[string]uint64)
		for worker, n := range p.GetContributions() {
			d.result.Contributions[strconv.Itoa(int(worker))] = n
		}
	}
}

// recordRecovery measures the failover from the stored times of the training steps. Progress reports are too infrequent
// to use: the job may end before the next report.
func (d *demo) recordRecovery(ctx context.Context, client weirv1.ControlClient, run *weirv1.Run) error {
	response, err := client.ListPoints(ctx, &weirv1.ListPointsRequest{Run: run.GetId(), Step: "train", Limit: uint32(d.result.Versions)})
	if err != nil {
		return err
	}
	d.result.RecoverySeconds = failoverTime(response.GetPoints(), d.result.Killed.Version, d.result.RolledBack).Seconds()
	return nil
}

// failoverTime returns how long training paused after a server was killed at step killedAt. The other server may still
// have published the next step, so the result is the longest gap between two steps near killedAt. A rollback replaces the
// points after its checkpoint, which moves the pause to an earlier step.
func failoverTime(points []*weirv1.Point, killedAt uint64, rolledBack bool) (longest time.Duration) {
	for i := 1; i < len(points) && points[i].GetStep() <= killedAt+2; i++ {
		if rolledBack || points[i].GetStep() >= killedAt {
			longest = max(longest, points[i].GetTime().AsTime().Sub(points[i-1].GetTime().AsTime()))
		}
	}
	return longest
}

// recordFaultyRun copies the processes, fences, digest and accuracy of the faulty run into the result.
func (d *demo) recordFaultyRun(run *weirv1.Run) error {
	train := runview.Step(run, "train")
	d.result.Restarts, d.result.RolledBack = train.GetRestarts(), train.GetLedger().GetRepeatedSeconds() > 0
	d.result.Pids = make(map[string][]uint32)
	for _, event := range run.GetEvents() {
		if event.GetStep() != train.GetName() {
			continue
		}
		switch event.GetKind() {
		case weirv1.EventKind_EVENT_KIND_TASK_STARTED:
			role := strings.Split(event.GetTaskId(), "/")[3]
			d.result.Pids[role] = append(d.result.Pids[role], event.GetPid())
		case weirv1.EventKind_EVENT_KIND_TASK_LOST:
			d.result.Killed.PID = event.GetPid()
		case weirv1.EventKind_EVENT_KIND_ASSIGNED:
			if d.result.Killed.PID == 0 {
				d.result.FenceBefore = event.GetFence().GetIndex()
			}
			d.result.FenceAfter = event.GetFence().GetIndex()
		}
	}
	if d.result.Killed.PID == 0 {
		return fmt.Errorf("run %s: the injected fault did not kill a parameter server", run.GetId())
	}
	return errors.Join(
		runview.DecodeOutput(train, "digest", &d.result.ModelDigest),
		runview.DecodeOutput(runview.Step(run, "evaluate"), "accuracy", &d.result.Accuracy))
}

// predict sends a test image to the deployed model and prints the prediction.
func (d *demo) predict(ctx context.Context, client weirv1.ControlClient, test dataloader.Dataset) error {
	table, err := dataloader.Open(ctx, source.Open, test)
	if err != nil {
		return err
	}
	image := table.Block(0, 1)
	var record []string
	for _, value := range image.Features {
		record = append(record, strconv.FormatFloat(float64(value), 'g', -1, 32))
	}
	response, err := serving.Predict(ctx, client, "digits", [][]string{record})
	if err != nil {
		return err
	}
	d.result.Prediction = response.Labels[0]
	d.result.ModelVersion = response.ModelVersion
	d.result.Label = test.Schema.Classes[image.Labels[0]]
	fmt.Fprintf(d.out, "\n[3/5] Sending a test image to the deployed model\n\n%s\n", drawImage(image))
	fmt.Fprintf(d.out, "  digits@%s predicts %s (true label: %s). Accuracy on %d test images: %.1f%%\n",
		d.result.ModelVersion, d.result.Prediction, d.result.Label, test.Records, 100*d.result.Accuracy)
	return nil
}

// drawImage renders an 8×8 image with gray levels from 0 to 16 as text.
func drawImage(image model.Batch) string {
	shades := []rune(" ░▒▓█")
	var text strings.Builder
	for row := range slices.Chunk(image.Features, 8) {
		line := "  "
		for _, value := range row {
			line += strings.Repeat(string(shades[int(value)*(len(shades)-1)/16]), 2)
		}
		fmt.Fprintln(&text, strings.TrimRight(line, " "))
	}
	return text.String()
}

// compare reports whether the faulty and the fault-free run produced the same model.
func (d *demo) compare(clean *weirv1.Run) error {
	train := runview.Step(clean, "train")
	if err := runview.DecodeOutput(train, "digest", &d.result.CleanDigest); err != nil {
		return err
	}
	d.result.TrainSeconds = runs.Elapsed(train.GetStartedAt(), train.GetEndedAt(), time.Now()).Seconds()
	d.result.Match = d.result.ModelDigest == d.result.CleanDigest
	verdict := "The models are bit-for-bit identical: the fault did not change the result."
	if !d.result.Match {
		verdict = "The models are DIFFERENT."
	}
	fmt.Fprintf(d.out, "\n[5/5] Comparing the SHA-256 digests of the two models\n\n  with fault  %s\n  no fault    %s\n\n  %s\n",
		d.result.ModelDigest, d.result.CleanDigest, verdict)
	return nil
}
