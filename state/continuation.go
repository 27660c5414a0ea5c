package state

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/chain"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/workflow"
	"github.com/weir-ml/weir/workflow/wording"
)

// The state cannot read data, so the workers of a warm start check it. They get the Precedents of their chain, and may
// respond with a JobRevision (E9 in job/warmstart/DESIGN.md).

// maxRevisions ends a job whose revisions do not converge. One is needed for a rollback, one for a replay, one to
// skip records after that, and one if none remain.
const maxRevisions = 5

// warmStartConfig holds the settings of a train step that concern its chain. A reference to a step is still a string.
type warmStartConfig struct {
	From json.RawMessage
	Data json.RawMessage
}

// baseOf returns the settings of a train step, and the exported model that it continues, if any.
func baseOf(step *weirv1.Step) (config warmStartConfig, base model.Exported) {
	_ = json.Unmarshal([]byte(step.Config), &config) // The worker reports invalid settings.
	_ = json.Unmarshal(config.From, &base)
	return config, base
}

// continuesTurn reports whether a train step's warm start continues the name of a turn.
func continuesTurn(step *weirv1.Step, turn *weirv1.Turn) bool {
	config, base := baseOf(step)
	return workflow.TraitsOf(step.Operator).BuiltInLoop() && (base.Name == turn.Model || (config.From == nil && turn.Version == 0))
}

// trainingData returns the training set with which a run has continued the name of a turn, or "" if that is unknown.
func trainingData(run *weirv1.Run, turn *weirv1.Turn) string {
	for _, step := range run.Steps {
		if config, _ := baseOf(step); continuesTurn(step, turn) && strings.HasPrefix(string(config.Data), "{") {
			return string(config.Data)
		}
	}
	return ""
}

// Precedents returns what the workers of a train step must know of its chain, or nil if they check nothing.
func (m *Machine) Precedents(run *weirv1.Run, step *weirv1.Step) *weirv1.Precedents {
	hasRules := rules.Rule(run.LogFormat) >= rules.Chains && edition.Edition(run.Edition).Has(edition.LearnedRecords)
	if !hasRules || !workflow.TraitsOf(step.Operator).BuiltInLoop() {
		return nil
	}
	root := m.moverOf(run).Run
	p := &weirv1.Precedents{Run: root.Number, Attempt: step.Attempt, Datasets: m.datasetDigests(run)}
	if workflow.IsReplay(run) || chain.IsRepetition(root) {
		return p
	}
	p.MaySkip = root.Schedule != "" || run.Continuations[step.Name] != nil
	for _, turn := range openTurns(root) {
		if !continuesTurn(step, turn) {
			continue
		}
		for _, failed := range m.Line().Unlearned(root, turn) {
			if !chain.Repeats(root, failed) {
				unlearned := &weirv1.UnlearnedRun{Number: failed.Number, Scheduled: failed.Schedule != "", Data: trainingData(failed, turn)}
				p.Unlearned = append(p.Unlearned, unlearned)
			}
		}
	}
	_, base := baseOf(step)
	if versions := m.versionsOfModel(base.Name); versions.Get(base.Version) != nil {
		p.Rejected = versions.Rejected(root, versions.Get(base.Version), func(name string) bool { return m.updatesDeployment(root, base.Name, name) })
	}
	return p
}

// datasetDigests returns the digests of the registered datasets that a run reads.
func (m *Machine) datasetDigests(run *weirv1.Run) (digests []string) {
	for _, use := range m.namesOf(run) {
		if use.Kind == access.KindData {
			digests = append(digests, digestPattern().FindAllString(use.Value, -1)...)
		}
	}
	return digests
}

// Period returns TaskSpec.period for a step. The outputs of a step have the same names in every run, so only the run's time
// tells a new day from the correction of an earlier one.
func (m *Machine) Period(run *weirv1.Run, step *weirv1.Step) string {
	root := m.moverOf(run).Run
	if !workflow.TraitsOf(step.Operator).Splits || len(root.Turns) == 0 {
		return ""
	}
	config, _ := baseOf(step)
	if slices.ContainsFunc(m.datasetDigests(run), func(digest string) bool { return strings.Contains(string(config.Data), digest) }) {
		return ""
	}
	return root.LogicalTime.GetTime()
}

// updatesDeployment reports whether a new version of a model from a run would reach a deployment.
func (m *Machine) updatesDeployment(run *weirv1.Run, model, deployment string) bool {
	if slices.Contains(run.DeploysTo, deployment) || (deployment == model && slices.Contains(run.DeploysTo, "")) {
		return true
	}
	o := m.deploymentRecord(deployment)
	return o != nil && chain.TurnOn(run, model, o.deployment.Settings.GetFollow()) != nil
}

// bypassCache makes a newly queued warm start run even if the step cache has its result, because it must be checked.
func (c change) bypassCache(run *weirv1.Run, step *weirv1.Step) {
	if !step.Reuse || step.State != weirv1.StepState_STEP_STATE_QUEUED {
		return
	}
	p := c.Precedents(run, step)
	step.Reuse = len(p.GetRejected())+len(p.GetUnlearned()) == 0
}

// revise starts a training job again as one of its workers has requested.
func (c change) revise(o proc.Ref, revision *weirv1.JobRevision) error {
	run, step := o.Run, o.Step
	continuation := cmp.Or(run.Continuations[step.Name], new(weirv1.Continuation))
	base, problem := c.revisedBase(revision)
	switch {
	case continuation.Revisions >= maxRevisions || len(revision.Jobs) > workflow.MaxReplayedJobs:
		problem = "the warm start cannot be planned; set 'changed_data' to 'train' or 'skip'"
	case len(revision.Jobs) > 0 && (workflow.IsReplay(run) || chain.IsRepetition(run)):
		problem = "its data has changed again, which a fork or a replay cannot follow; submit the workflow again"
	}
	if problem != "" {
		return c.update(run, func() error { return c.failPermanently(run, step, revision.Reason+", but "+problem) })
	}
	if run.Continuations == nil {
		run.Continuations = make(map[string]*weirv1.Continuation)
	}
	run.Continuations[step.Name] = continuation
	continuation.Revisions++
	continuation.Base = cmp.Or(base, continuation.Base)
	continuation.Learned = cmp.Or(revision.Learned, continuation.Learned)
	continuation.Complete = revision.Complete && len(revision.Jobs) > 0
	continuation.NothingNew = revision.NothingNew
	workflow.AddReplay(run, step, revision.Jobs)
	return c.update(run, func() error {
		if revision.NothingNew {
			c.addWarning(run, step, revision.Reason)
		} else {
			c.emitStep(run, step, c.phrase(wording.StepNote, step.Name, "starts again: "+revision.Reason))
			step.Notes = append(step.Notes, revision.Reason)
		}
		workflow.Revise(step)
		return nil
	})
}

// revisedBase returns the value of Continuation.base for a revision, or why it has none.
func (c change) revisedBase(revision *weirv1.JobRevision) (base, problem string) {
	if revision.Base == nil {
		return "", ""
	}
	if *revision.Base == "" {
		return "null", ""
	}
	version := c.versionsOfModel(access.ModelOfPrefix(*revision.Base)).WithPrefix(*revision.Base)
	if version == nil {
		return "", "the version before those records has been removed; set 'changed_data' to 'skip' to keep what the model has learned, or to 'train'"
	}
	encoded, _ := json.Marshal(ExportedOf(version)) // It has only strings and integers.
	return string(encoded), ""
}

// continueSteps amends the settings of a run's queued steps that have been revised. It reports whether that has
// ended one of them.
func (c change) continueSteps(run *weirv1.Run) (completed bool) {
	if len(run.Continuations) == 0 {
		return false
	}
	for _, step := range run.Steps {
		if step.State != weirv1.StepState_STEP_STATE_QUEUED {
			continue
		}
		if run.Continuations[step.Name].GetNothingNew() && workflow.SkipStep(step, "its data has nothing new", c.now) == nil {
			workflow.Proceed(run, c.now)
			completed = true
		} else if last := workflow.Continue(run, step); last != nil && workflow.SucceedStep(run, step.Name, workflow.TrainedOutputs(last), c.now) == nil {
			step.ReusedFrom = fmt.Sprintf("%d/train", last.Number)
			workflow.Proceed(run, c.now)
			completed = true
		}
	}
	return completed
}

// ReplayedVersion returns the version whose history a replay step of a run corrects.
func ReplayedVersion(run *weirv1.Run, replay *weirv1.Step) (head model.Exported) {
	for _, step := range run.Steps {
		if run.Continuations[step.Name] != nil && workflow.Upstream(run.Steps, step.Name)[replay.Name] {
			_, head = baseOf(step)
			break
		}
	}
	return head
}
