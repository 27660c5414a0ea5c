package workflow

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow/internal/expression"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// A worker may find that its warm start must begin in another way than its settings say (E9 in
// job/warmstart/DESIGN.md). The step then waits again, and Run.continuations amends its settings whenever it is
// queued. To replay earlier jobs first, the run gains one step for each, which the train step waits for.

const (
	// replayBody is the Children.body of a step that replays a job. It names no workflow, because the leader builds the child run.
	replayBody = "#-replay"
	// MaxReplayedJobs bounds the steps that a replay adds to a run.
	MaxReplayedJobs = 100
	// replayedModel is the output of a replay step that holds its registered version.
	replayedModel = "export.model"
	// trainedPrefix precedes the outputs of the train step among those of a replay step.
	trainedPrefix = "train."
)

// AddReplay adds the steps that replay jobs before a train step, which must have a continuation. The first job continues
// the base of that continuation.
func AddReplay(run *weirv1.Run, step *weirv1.Step, jobs []*weirv1.ReplayedJob) {
	continuation := run.Continuations[step.Name]
	var added []*weirv1.Step
	from := escaped(syntax.DecodeOrNil(continuation.Base))
	for _, job := range jobs {
		replay := &weirv1.Step{
			Name: unusedName(slices.Concat(run.Steps, added), step.Name+"-replay"), Operator: OperatorWorkflow,
			Config: syntax.EncodeJSON(map[string]any{"with": map[string]any{"from": from, "learned": syntax.DecodeOrNil(continuation.Learned)}}),
			State:  weirv1.StepState_STEP_STATE_WAITING, MaxAttempts: 1, Replayed: job,
			Children: &weirv1.Children{Body: replayBody, Wanted: slices.Sorted(maps.Keys(replayResults()))},
		}
		if len(added) > 0 {
			replay.Needs = []string{added[len(added)-1].Name}
		}
		added = append(added, replay)
		from = "${steps." + replay.Name + "." + replayedModel + "}"
	}
	if len(added) > 0 {
		continuation.Replay = added[len(added)-1].Name
		step.Needs = append(step.Needs, continuation.Replay)
	}
	run.Steps = slices.Insert(run.Steps, slices.Index(run.Steps, step), added...)
}

// Revise makes an active train step wait again, at no cost of attempts. The caller must stop its tasks, and call Proceed.
func Revise(step *weirv1.Step) {
	if step.Checkpoint != nil {
		step.CheckpointConfig = step.Config
	}
	step.Config = syntax.EncodeJSON(escaped(syntax.DecodeOrNil(step.Config)))
	step.State, step.StartedAt, step.Yield = weirv1.StepState_STEP_STATE_WAITING, nil, nil
	step.MaxAttempts++
}

// escaped returns a decoded value whose strings stay as they are when references are resolved.
func escaped(value any) any {
	return syntax.MapStrings(value, func(text string) any { return expression.Escape(text) })
}

func unusedName(steps []*weirv1.Step, prefix string) string {
	for n := 1; ; n++ {
		name := fmt.Sprintf("%s-%d", prefix, n)
		if !slices.ContainsFunc(steps, func(step *weirv1.Step) bool { return step.Name == name }) {
			return name
		}
	}
}

// replayResults returns the Run.results of a child run that replays a job.
func replayResults() map[string]string {
	results := map[string]string{replayedModel: "${steps.export.model}"}
	for _, output := range []string{"model", "digest", "loss", "versions", "skipped", "lost", "rows"} {
		results[trainedPrefix+output] = "${steps.train." + output + "}"
	}
	return results
}

// Continue amends the settings of a queued step by its continuation, if it has one. If a replay has left nothing to learn,
// it returns the row of the run that has the step's result.
func Continue(run *weirv1.Run, step *weirv1.Step) (result *weirv1.Child) {
	continuation := run.Continuations[step.Name]
	config, isMapping := syntax.DecodeOrNil(step.Config).(map[string]any)
	if continuation == nil || !isMapping {
		return nil
	}
	if replay, err := findStep(run, continuation.Replay); err == nil {
		last := replay.Children.List[0]
		continuation.Base, continuation.Replay = last.Outputs[replayedModel], ""
		if continuation.Complete {
			return last
		}
	}
	if continuation.Base == "null" {
		delete(config, "from")
	} else if continuation.Base != "" {
		config["from"] = syntax.DecodeOrNil(continuation.Base)
	}
	if continuation.Learned != "" {
		config["learned"] = syntax.DecodeOrNil(continuation.Learned)
	}
	step.Config = syntax.EncodeJSON(config)
	return nil
}

// TrainedOutputs returns the outputs of the train step of a child run that has replayed a job.
func TrainedOutputs(row *weirv1.Child) map[string]string {
	outputs := make(map[string]string)
	for name, value := range row.Outputs {
		if output, isTrained := strings.CutPrefix(name, trainedPrefix); isTrained {
			outputs[output] = value
		}
	}
	return outputs
}

// ForgetReplays removes the steps that replays have added to an ended run, so that it has the steps of its spec again. Only
// the continuations of finished replays stay, and none if the retry changes what the steps read.
func ForgetReplays(run *weirv1.Run, isChanged bool) {
	maps.DeleteFunc(run.Continuations, func(_ string, c *weirv1.Continuation) bool {
		return isChanged || c.Replay != "" || c.Complete || c.NothingNew
	})
	var removed []string
	run.Steps = slices.DeleteFunc(run.Steps, func(step *weirv1.Step) bool {
		if step.Replayed != nil {
			removed = append(removed, step.Name)
		}
		return step.Replayed != nil
	})
	for _, step := range run.Steps {
		step.Needs = slices.DeleteFunc(step.Needs, func(name string) bool { return slices.Contains(removed, name) })
	}
}

// EqualValues reports whether two strings are the same JSON value.
func EqualValues(a, b string) bool {
	value := syntax.DecodeOrNil(a)
	return value != nil && syntax.EncodeJSON(value) == syntax.EncodeJSON(syntax.DecodeOrNil(b))
}

// IsReplay reports whether a run is a child run that replays a job.
func IsReplay(run *weirv1.Run) bool { return run.GetBody() == replayBody }

var errReplayRun = errors.New("the run replays an earlier job for its parent, and has no workflow of its own; use the parent run")

// RecordedJob is a training job as an earlier run has executed it.
type RecordedJob struct {
	// Run has the step Train. Split may belong to one of its ancestors.
	Run          *weirv1.Run
	Split, Train *weirv1.Step
	// Sets maps each setting of Train that is a dataset of Split to the name of that output.
	Sets map[string]string
	// Model is the name under which the job's result is registered.
	Model string
}

// NewReplay returns the child run of a queued replay step of parent, without its id and its input files. It splits the files
// of the step, trains as job did, and exports the model.
func NewReplay(parent *weirv1.Run, step *weirv1.Step, job RecordedJob) (*weirv1.Run, error) {
	queued, _ := syntax.DecodeOrNil(step.Config).(map[string]any)
	with, _ := queued["with"].(map[string]any)
	split, isSplit := escaped(syntax.DecodeOrNil(job.Split.Config)).(map[string]any)
	train, isTrain := escaped(syntax.DecodeOrNil(job.Train.Config)).(map[string]any)
	if !isSplit || !isTrain {
		return nil, errors.New("its recorded settings are not readable")
	}
	split["data"] = syntax.DecodeOrNil(step.Replayed.Files)
	if split["test"] != nil { // Those files are not trained on, and may be gone.
		delete(split, "test")
		split["holdout"] = 0
	}
	for setting, output := range job.Sets {
		train[setting] = "${steps.split." + output + "}"
	}
	continuation := &weirv1.Continuation{Base: syntax.EncodeJSON(with["from"])}
	if learned := []any{train["learned"], with["learned"]}; learned[0] != nil || learned[1] != nil {
		continuation.Learned = syntax.EncodeJSON(map[string]any{"earlier": learned})
	}
	delete(train, "from")
	delete(train, "learned")
	export := &weirv1.Step{
		Operator: "export", Image: job.Train.Image, MaxAttempts: 2,
		Groups: []*weirv1.TaskGroup{{
			Role: weirv1.Role_ROLE_WORKER, Count: 1, MemoryGrows: true,
			Resources: &weirv1.Resources{CpuMillis: 1000 * defaultCPU, MemoryBytes: defaultMemory},
		}},
	}
	return &weirv1.Run{
		Parent: fmt.Sprintf("%s/%s/0", parent.Id, step.Name), Body: replayBody, Workflow: nameOfRun(parent.Workflow, step.Name),
		State: weirv1.RunState_RUN_STATE_PENDING, Results: replayResults(), Continuations: map[string]*weirv1.Continuation{"train": continuation},
		User: parent.User, Tags: parent.Tags, Priority: parent.Priority, LogFormat: parent.LogFormat, LogicalTime: parent.LogicalTime, Packs: parent.Packs,
		Seed: job.Run.Seed, Numerics: job.Run.Numerics, Edition: job.Run.Edition, OwnFolders: job.Run.OwnFolders, Code: replayedCode(job),
		Steps: []*weirv1.Step{
			repeated(job.Split, "split", split),
			repeated(job.Train, "train", train, "split"),
			repeated(export, "export", map[string]any{"model": "${steps.train.model}", "name": job.Model}, "train"),
		},
	}, nil
}

// replayedCode returns the code and the Python lock of a job, under the names by which its replay finds them.
func replayedCode(job RecordedJob) (code []*weirv1.CodeFolder) {
	setting, runsCode := CodeOf(job.Train)
	for _, folder := range job.Run.Code {
		switch {
		case job.Train.Python != nil && folder.Name == job.Train.Python.Name:
			code = append(code, folder)
		case runsCode && folder.Name == CodeFolder(job.Run.Body, setting):
			code = append(code, &weirv1.CodeFolder{Name: CodeFolder(replayBody, setting), Content: folder.Content, Origin: folder.Origin})
		}
	}
	return code
}

// repeated returns a waiting step that runs like a finished one, with other settings.
func repeated(done *weirv1.Step, name string, config map[string]any, needs ...string) *weirv1.Step {
	done = proto.CloneOf(done)
	return &weirv1.Step{
		Name: name, Operator: done.Operator, Config: syntax.EncodeJSON(config), Needs: needs, State: weirv1.StepState_STEP_STATE_WAITING,
		Groups: done.Groups, Hosting: done.Hosting, Where: done.Where, Secrets: done.Secrets, Python: done.Python, Image: done.Image,
		MaxAttempts: 1 + uint32(OperatorNamed(done.Operator).Retries), MaxRestarts: done.MaxRestarts,
		TimeoutMs: done.TimeoutMs, GraceMs: done.GraceMs, Preemptible: done.Preemptible, Reuse: done.Reuse,
	}
}
