// Package script is the agent's side of "reproducible: true". It configures a command's Python processes, follows the
// journals that they write, and asks them to save before they stop. It accesses their files only with their permissions.
// python/weir/reproducible/agent.py is the other side.
//
// Start with PlanOf and Follower.
package script

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/weir-ml/weir/agent/internal/taskenv"
	"github.com/weir-ml/weir/agent/internal/taskspec"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/job/fork"
	"github.com/weir-ml/weir/workflow"
)

// The files in $WEIR_JOURNAL. One process of a gang may run several ranks, as torchrun does.
const (
	planFile       = "plan.json"      // a Plan
	journalSuffix  = ".journal"       // after a rank: its entries and its audit, one per line; step 0 requests the next step's number
	stepSuffix     = ".step"          // after a rank: the response to that request
	warningsFile   = "warnings"       // one JSON string per line
	parametersFile = "parameters"     // one hyperparameter per line: a hyperparams.Parameter with its name
	acceptsFile    = "accepts-notice" // exists while the script can save a checkpoint on request
	noticeFile     = "notice"         // that request
	graceFile      = "grace"          // a graceRequest
	exceptionFile  = "exception"      // identifies the exception that has ended the script, unless a restart may avoid it
)

// Plan is what the processes of a command read when they start.
type Plan struct {
	Seed uint64 `json:"seed"`
	Node string `json:"node"`
	// Directory is the work directory.
	Directory string `json:"directory"`
	// Locate is set if the first step may not be step 1.
	Locate bool `json:"locate"`
	// Outputs has the paths and patterns of the setting "files", among which the script looks for its saved model.
	Outputs []string `json:"outputs,omitempty"`
	// Unrestorable asks the script to save nothing, because it could not continue from an earlier checkpoint.
	Unrestorable bool `json:"unrestorable,omitempty"`
	// Strict is set from edition.LostState and edition.AttributedScores on.
	Strict bool `json:"strict,omitempty"`
	// SharesSignals is set in a Slurm job, all of whose processes get the SIGTERM that stops it.
	SharesSignals bool `json:"shares_signals,omitempty"`
	// StorageBytes is the ephemeral storage of the command's pod, or 0. A save that would get the pod evicted is skipped.
	StorageBytes uint64 `json:"storage_bytes,omitempty"`
	// Cautious asks the script to restore without the attributes of ordinary objects.
	Cautious bool `json:"cautious,omitempty"`
	// Secrets names the environment variables whose values must not be saved.
	Secrets []string `json:"secrets,omitempty"`
	workflow.ScriptHistory
	// RevisedAfter is the step of a fork's checkpoint that other code has saved, or 0. AcceptsChanges lets the new code train
	// differently from there on.
	RevisedAfter   uint64 `json:"revised_after,omitempty"`
	AcceptsChanges bool   `json:"accepts_changes,omitempty"`
	// Kills has the training step from which an injected fault kills the process, by injection point.
	Kills map[fault.Point]uint64 `json:"kills,omitempty"`
	// Local is set under 'weir run debug', where no Follower runs. DebugAt is the step before which one rank then enters the
	// debugger, or 0.
	Local   bool   `json:"local,omitempty"`
	DebugAt uint64 `json:"debug_at,omitempty"`
}

// PlanOf returns the plan for the first start of a command, or nil unless the command is reproducible.
func PlanOf(spec *weirv1.TaskSpec) *Plan {
	if !taskspec.IsReproducible(spec) {
		return nil
	}
	runEdition := edition.Edition(spec.GetEdition())
	history, err := fork.ScriptHistory(spec.GetConfig(), runEdition)
	if err != nil {
		return nil
	}
	kills := make(map[fault.Point]uint64)
	planned, _ := fault.Parse(spec.GetFault()) // The leader has validated it.
	for _, f := range planned {
		kills[f.Point] = f.Version
	}
	revision := spec.GetReplay().GetParent().GetRevision()
	return &Plan{
		Seed: spec.GetSeed(), Node: spec.GetNode(), Directory: spec.GetDirectory(), ScriptHistory: history, Kills: kills,
		Outputs: outputPaths(spec), Cautious: spec.GetReplay().GetCautious(), Secrets: secretVariables(spec),
		RevisedAfter: revision.GetStep(), AcceptsChanges: revision.GetAccepted(),
		Unrestorable: spec.GetReplay().GetStartOver().GetUnusable(), Strict: runEdition.Has(edition.LostState),
	}
}

// outputPaths returns the sorted values of a command's setting "files".
func outputPaths(spec *weirv1.TaskSpec) []string {
	var settings struct {
		Files map[string]string `json:"files"`
	}
	_ = json.Unmarshal([]byte(spec.GetConfig()), &settings) // Invalid settings fail the start of the command.
	return slices.Sorted(maps.Values(settings.Files))
}

// secretVariables returns the names of a step's secrets, and of the variables that may hold a token of Weir.
func secretVariables(spec *weirv1.TaskSpec) []string {
	names := []string{"MLFLOW_TRACKING_TOKEN", "WEIR_TASK_TOKEN", "WEIR_TOKEN"}
	for _, secret := range spec.GetSecrets() {
		names = append(names, secret.GetVariable())
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// FiredKill returns the step of the planned kill that has ended a process, or nil. lastStep is the last step in its
// journals, and wasStopped is set if the agent asked it to stop.
func (p *Plan) FiredKill(exit *weirv1.Exit, lastStep uint64, wasStopped bool) *uint64 {
	if exit.GetCode() == 0 && exit.GetSignal() == "" {
		return nil
	}
	// A launcher hides the signal, so the journal decides. No process survives the step of a kill while running.
	for _, point := range []fault.Point{fault.Running, fault.Saving} {
		if step, isPlanned := p.Kills[point]; isPlanned && step <= lastStep {
			return &step
		}
	}
	// On a GPU, a kill takes the latest entries with it.
	step, isPlanned := p.Kills[fault.Running]
	if isPlanned && exit.GetSignal() == "SIGKILL" && !exit.GetOutOfMemory() && !wasStopped {
		return &step
	}
	return nil
}

// Install creates the directory dir for the journals, and returns the command's environment with the variables that apply
// the plan. library is the directory of Weir's Python package.
func (p *Plan) Install(dir, library string, environment []string) ([]string, error) {
	if p.Directory == "" {
		return nil, errors.New("reproducible: the command has no work directory of its own; submit the workflow with its code")
	}
	content, _ := json.Marshal(p) // Its numbers were decoded from JSON.
	if err := errors.Join(os.Mkdir(dir, 0o700), os.WriteFile(filepath.Join(dir, planFile), content, 0o600)); err != nil {
		return nil, fmt.Errorf("create the directory for the command's journal: %w", err)
	}
	if !taskenv.Has(environment, "PYTHONHASHSEED") {
		environment = append(environment, "PYTHONHASHSEED=0")
	}
	environment = taskenv.WithThreads(environment, 1) // Without resources.cpu, the number would depend on the machine.
	return append(taskenv.WithFirstPythonPath(environment, filepath.Join(library, "weir", "startup")), "WEIR_JOURNAL="+dir), nil
}
