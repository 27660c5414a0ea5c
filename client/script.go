package client

import (
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/host/shell"
	"github.com/weir-ml/weir/job/fork"
	"github.com/weir-ml/weir/state/runview"
	"github.com/weir-ml/weir/workflow"
)

// scriptCall is how a step runs a Python script or module. For any other step, entry is empty.
type scriptCall struct {
	workflow.CommandConfig
	step, entry string
	arguments   []string
}

func scriptCallOf(step *weirv1.Step) (call scriptCall) {
	if !workflow.TraitsOf(step.GetOperator()).RunsCommand {
		return call
	}
	_ = json.Unmarshal([]byte(step.GetConfig()), &call.CommandConfig) // A setting that is still a reference stays unset.
	if i := fork.EntryPoint(call.Command); i >= 0 {
		call.step, call.entry, call.arguments = step.GetName(), call.Command[i], call.Command[i+1:]
	}
	return call
}

// flagsMissingFrom returns the flags and arguments of 'weir submit' that c has and other lacks. Another value is not a lack.
func (c scriptCall) flagsMissingFrom(other scriptCall) (words []string) {
	const repository = "--repository"
	switch {
	case !slices.Contains(c.Command, repository) || slices.Contains(other.Command, repository):
	case strings.HasSuffix(c.entry, ".py"):
		words = append(words, "--code", "DIR")
	default:
		words = append(words, "-m", c.entry)
	}
	for _, path := range slices.Sorted(maps.Keys(c.Links)) {
		if other.Links[path] == "" {
			words = append(words, "--data", shell.Quote(path))
		}
	}
	if c.Processes > 0 && other.Processes == 0 {
		words = append(words, "--processes", fmt.Sprint(c.Processes))
	}
	if c.Reproducible && !other.Reproducible {
		words = append(words, "--reproducible")
	}
	if !isSubset(slices.Collect(maps.Keys(c.Environment)), slices.Collect(maps.Keys(other.Environment))) {
		variables, _ := json.Marshal(c.Environment) // Strings always encode.
		words = append(words, "--set", shell.Quote(c.step+".environment="+string(variables)))
	}
	if len(other.arguments) < len(c.arguments) || !isSubset(optionNames(c.arguments), optionNames(other.arguments)) {
		words = append(words, "--")
		for _, argument := range c.arguments {
			words = append(words, shell.Quote(argument))
		}
	}
	return words
}

// optionName matches the name in an argument such as --lr, --lr=0.1 or optimizer.lr=0.1.
var optionName = regexp.MustCompile(`^(--?\pL[^=]*|[^=]+=)`)

func optionNames(arguments []string) (names []string) {
	for _, argument := range arguments {
		if name := optionName.FindString(argument); name != "" {
			names = append(names, name)
		}
	}
	return names
}

func isSubset(part, whole []string) bool {
	return !slices.ContainsFunc(part, func(name string) bool { return !slices.Contains(whole, name) })
}

// droppedFlagWarnings warns if a workflow of one script lacks flags or arguments that the script had in baseRun. Unlike the
// settings in a file, they are easy to forget, and the script then trains with its defaults.
func droppedFlagWarnings(w *workflow.Workflow, baseRun *weirv1.Run) []string {
	steps := w.Steps()
	if len(steps) != 1 || len(baseRun.GetSteps()) != 1 {
		return nil
	}
	earlier, current := scriptCallOf(runview.Step(baseRun, steps[0].GetName())), scriptCallOf(steps[0])
	missing := earlier.flagsMissingFrom(current)
	if earlier.entry == "" || current.entry == "" || len(missing) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("--from-run does not copy the flags and arguments of a script; run %d had: %s",
		baseRun.GetNumber(), strings.Join(missing, " "))}
}
