package workflows

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/lookup"
	"github.com/weir-ml/weir/coordinator/internal/ownership"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/chain"
	"github.com/weir-ml/weir/state/runview"
	"github.com/weir-ml/weir/workflow"
)

// maxListingBytes bounds the stored list of the files of a replayed job.
const maxListingBytes = 256 << 20

// replayChild returns the child run of a step that replays an earlier job.
func (c *call) replayChild(ctx context.Context, parent *weirv1.Run, step *weirv1.Step) (*weirv1.Run, error) {
	run, err := c.forTeam(access.OwnerOfRun(parent).Team).newReplay(ctx, parent, step)
	if err != nil {
		return nil, fmt.Errorf("an earlier job cannot be replayed, because %w; "+
			"set 'changed_data' to 'skip' to keep what the model has learned, or to 'train'", err)
	}
	return run, nil
}

func (c *call) newReplay(ctx context.Context, parent *weirv1.Run, step *weirv1.Step) (*weirv1.Run, error) {
	job, err := c.recordedJob(ctx, step.Replayed)
	if err != nil {
		return nil, err
	}
	head := state.ReplayedVersion(parent, step)
	job.Model = head.Name
	run, err := workflow.NewReplay(parent, step, job)
	if err != nil {
		return nil, err
	}
	run.Replaces = head.Version
	var base model.Exported
	if json.Unmarshal([]byte(run.Continuations["train"].Base), &base) == nil && base.Version > 0 { // It must not be removed meanwhile.
		run.Names = []*weirv1.NameUse{{
			Kind: access.KindModel, Name: base.Name, Version: base.Version,
			Written: fmt.Sprintf("%s@%d", base.Name, base.Version), Value: run.Continuations["train"].Base,
		}}
	}
	if run.Id, err = lookup.NewRunID(); err != nil {
		return nil, err
	}
	return run, c.addReplayedFiles(ctx, run, step.Replayed, parent, job.Run)
}

// recordedJob finds the steps of a job in the record of its run.
func (c *call) recordedJob(ctx context.Context, replayed *weirv1.ReplayedJob) (job workflow.RecordedJob, err error) {
	id, name, _ := strings.Cut(replayed.Training, "/")
	if job.Run, err = c.runs().Load(ctx, id); err != nil {
		return job, errors.New("its run has been removed")
	}
	job.Train = runview.Step(job.Run, name)
	var settings map[string]json.RawMessage
	if job.Train.GetOutputs()["digest"] != `"`+replayed.Digest+`"` || json.Unmarshal([]byte(job.Train.Config), &settings) != nil {
		return job, fmt.Errorf("step %s of run %d has been retried with other settings", name, job.Run.Number)
	}
	for run := job.Run; ; { // A loop may get its datasets from an enclosing run.
		for _, step := range run.Steps {
			if sets := setsOf(step, settings); sets["data"] != "" {
				job.Split, job.Sets = step, sets
				return job, nil
			}
		}
		parent, _, _ := strings.Cut(run.Parent, "/")
		if run, err = c.runs().Load(ctx, parent); parent == "" || err != nil {
			return job, fmt.Errorf("the data of run %d is not from one of its split steps", job.Run.Number)
		}
	}
}

// setsOf maps each setting of a train step that is an output of a split step to the name of that output.
func setsOf(split *weirv1.Step, settings map[string]json.RawMessage) map[string]string {
	sets := make(map[string]string)
	for _, setting := range []string{"data", "validation"} {
		for _, output := range []string{"train", "validation", "all", "test"} {
			if workflow.TraitsOf(split.Operator).Splits && sets[setting] == "" && workflow.EqualValues(split.Outputs[output], string(settings[setting])) {
				sets[setting] = output
			}
		}
	}
	return sets
}

// addReplayedFiles gives a replay the input files that it reads. They were submitted with one of the sources.
func (c *call) addReplayedFiles(ctx context.Context, run *weirv1.Run, replayed *weirv1.ReplayedJob, sources ...*weirv1.Run) error {
	objects := cas.New(ownership.StoreOfRun(c.Term, sources[0]))
	var stored cas.File
	var listed struct{ Files []dataloader.File }
	if err := json.Unmarshal([]byte(replayed.Files), &stored); err != nil {
		return err
	}
	content, err := objects.Get(ctx, stored.Digest, maxListingBytes)
	if err == nil {
		err = json.Unmarshal(content, &listed)
	}
	if err != nil {
		return fmt.Errorf("the list of its files cannot be read: %w", err)
	}
	digests := make(map[string]string)
	for _, f := range listed.Files {
		digests[f.Path] = f.SHA256
	}
	added := make(map[string]bool)
	for _, source := range slices.Backward(sources) {
		files, err := objects.Files(ctx, source)
		if err != nil {
			return fmt.Errorf("the input files of run %d cannot be read: %w", source.Number, err)
		}
		for _, f := range files {
			// The job's other settings may name files too, such as a catalog.
			if digest, isListed := digests[f.Path]; !added[f.Path] && (digest == f.Sha256 || (!isListed && source != sources[0])) {
				added[f.Path], run.Files = true, append(run.Files, proto.CloneOf(f))
			}
		}
	}
	run.Files, run.FileList, err = objects.PackFiles(ctx, run.Files)
	return err
}

// inheritChain lets a run that repeats the job of another one continue the models that the original continued in the end.
func inheritChain(run, original *weirv1.Run) {
	for _, turn := range run.Turns {
		turn.Originals = append(slices.Clone(chain.TurnOn(original, turn.Model, turn.Alias).GetOriginals()), original.Id)
	}
	original = proto.CloneOf(original)
	workflow.ForgetReplays(original, false)
	run.Continuations = original.Continuations
}
