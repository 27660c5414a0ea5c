package fork

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow"
)

// A revision is the fork of a script with other code or arguments.

// argumentSettings are the settings through which a script gets its arguments.
var argumentSettings = []string{"command", "environment", "value_files"}

// launchers are the Python modules that run another script or module.
var launchers = []string{"weir", "torch.distributed.run", "torch.distributed.launch", "accelerate.commands.launch"}

// checkRevision reports whether a fork is a revision, and refuses the changes that none can have.
func checkRevision(s Settings) (isRevised bool, err error) {
	changed := AffectingScript(s.Before, s.After)
	for _, name := range changed {
		if !slices.Contains(argumentSettings, name) {
			return false, fmt.Errorf("changing '%s' could alter the steps before the fork; "+
				"change only the code, the command or its environment, or submit a new run", name)
		}
	}
	isRevised = s.HasNewCode || len(changed) > 0
	return isRevised, nil
}

// WithArguments returns the setting "command" in which arguments follow the script or module. It and settings are JSON.
func WithArguments(settings string, arguments []string) (string, error) {
	var config struct{ Command []string }
	if err := json.Unmarshal([]byte(settings), &config); err != nil {
		return "", fmt.Errorf("its command comes from another step: %w", err)
	}
	entry := EntryPoint(config.Command)
	if entry < 0 {
		return "", errors.New("its command names no Python script or module that takes the arguments; use -p, or --set STEP.command='[…]'")
	}
	command := config.Command[:entry+1]
	for _, argument := range arguments {
		command = append(command, strings.ReplaceAll(argument, "${", "$${")) // It is not a reference.
	}
	encoded, err := json.Marshal(command)
	return string(encoded), err
}

// EntryPoint returns the index of the Python script or module that a command runs, or -1. Its arguments follow it.
func EntryPoint(command []string) int {
	for i, word := range command {
		isModule := i > 0 && command[i-1] == "-m" && !slices.Contains(launchers, word)
		isScript := strings.HasSuffix(word, ".py") && !slices.Contains(command[:i], "-c") // and not a line for a shell
		if isModule || isScript {
			return i
		}
	}
	return -1
}

// CodeDigest returns the digest of a step's code directory, or "" if it has none.
func CodeDigest(run *weirv1.Run, step *weirv1.Step) string {
	setting, _ := workflow.CodeOf(step)
	for _, dir := range run.GetCode() {
		if dir.GetName() == workflow.CodeFolder(run.GetBody(), setting) {
			return dir.GetContent().GetDigest()
		}
	}
	return ""
}

// EarlierCode returns the spans of a step's training that ran with other code or arguments than those of its run.
func EarlierCode(run *weirv1.Run, step string) []*weirv1.CodeSpan {
	if f := run.GetFork(); f.GetStep() == step && f.GetCheckpoint() != nil { // Without it, the script has started over.
		return f.EarlierCode
	}
	return nil
}

// InheritCode records which code has led to the checkpoint of a fork, which it has from the step trunk of origin. The fork
// is also a revision if origin is one, and the fork starts no later than the code of origin has taken over.
func InheritCode(f *weirv1.Fork, origin *weirv1.Run, trunk *weirv1.Step, isRevised, accepts bool) {
	restored := f.Checkpoint.GetCommittedStep()
	repeatsEarlierCode := f.Checkpoint == nil && len(EarlierCode(origin, trunk.Name)) > 0
	if isRevised || repeatsEarlierCode {
		f.Record.Revision = &weirv1.Revision{Step: restored, Accepted: accepts}
	}
	if f.Checkpoint == nil {
		return
	}
	f.EarlierCode = slices.Clone(EarlierCode(origin, trunk.Name))
	earlier := origin.Fork.GetRecord().GetRevision()
	switch {
	case len(f.EarlierCode) > 0 && earlier.GetStep() == restored:
		f.Record.Revision = &weirv1.Revision{Step: restored, Accepted: accepts || earlier.GetAccepted()}
	case isRevised:
		f.EarlierCode = append(f.EarlierCode, &weirv1.CodeSpan{LastStep: restored, Run: origin.Number, Digest: CodeDigest(origin, trunk)})
	}
}

// IsRejected reports whether a step is a revision that failed to take over from its parent, because its replay differed or
// its script refused the checkpoint.
func IsRejected(run *weirv1.Run, step *weirv1.Step) bool {
	record := run.GetFork().GetRecord()
	if record.GetRevision() == nil || run.Fork.Step != step.GetName() || step.State != weirv1.StepState_STEP_STATE_FAILED {
		return false
	}
	if difference := step.Replay.GetDifference(); difference != nil {
		return difference.Step <= record.LastRequiredStep
	}
	return step.Checkpoint == nil && slices.ContainsFunc(step.Tasks, func(task *weirv1.Task) bool { return task.Exit.GetPermanent() })
}
