package explain

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/host/shell"
	"github.com/weir-ml/weir/workflow"
)

// resubmitCommand returns the command that submits corrected code in the place of a run. A script that was submitted without a
// workflow file needs its flags and arguments again.
func resubmitCommand(run *weirv1.Run) string {
	fromRun := []string{"--from-run", fmt.Sprint(run.GetNumber())}
	words := append([]string{"FILE"}, fromRun...)
	if s := submittedScriptOf(run); s != nil {
		words = slices.Concat(s.entryPoint(), fromRun, s.takeFlags(), s.remainingSettings(), s.arguments())
	}
	for i, word := range words {
		words[i] = shell.Quote(word)
	}
	return "weir submit " + strings.Join(words, " ")
}

// submittedScript is the only step of a workflow that 'weir submit' has generated.
type submittedScript struct {
	name           string
	fields, with   map[string]any // of the step, as written
	inputs         map[string]any
	isInRepository bool
	entry, rest    []string // the file or "-m MODULE", and the script's arguments
}

// submittedScriptOf returns nil if a run has a workflow file.
func submittedScriptOf(run *weirv1.Run) *submittedScript {
	if len(run.GetSteps()) != 1 {
		return nil
	}
	spec := workflow.AsWritten(run.Spec)
	s := &submittedScript{name: run.Steps[0].Name, inputs: mapping(spec["inputs"])}
	s.fields = mapping(mapping(spec["steps"])[s.name])
	s.with = mapping(s.fields["with"])
	items, _ := s.with["command"].([]any)
	var command []string
	for _, item := range items {
		command = append(command, strings.ReplaceAll(fmt.Sprint(item), "$${", "${"))
	}
	launcher := []string{"python3", "-m", "weir"}
	if len(command) <= len(launcher) || !slices.Equal(command[:len(launcher)], launcher) || spec["name"] != s.name {
		return nil
	}
	command = command[len(launcher):]
	s.isInRepository = command[0] == "--repository"
	if s.isInRepository {
		command = command[1:]
	}
	switch {
	case len(command) >= 2 && command[0] == "-m":
		s.entry, s.rest = command[:2], command[2:]
	case len(command) >= 1 && strings.HasSuffix(command[0], ".py"):
		s.entry, s.rest = command[:1], command[1:]
	default:
		return nil
	}
	return s
}

func mapping(value any) map[string]any {
	fields, _ := value.(map[string]any)
	return fields
}

func (s *submittedScript) entryPoint() []string {
	if s.isInRepository && len(s.entry) == 1 {
		return []string{s.entry[0], "--code", "."}
	}
	return s.entry
}

// takeFlags returns the flags that stand for settings, and removes those settings and the ones that 'weir submit' generates.
func (s *submittedScript) takeFlags() (words []string) {
	if s.isInRepository {
		links := mapping(s.with["links"])
		inputOf := func(path string) string {
			return strings.TrimSuffix(strings.TrimPrefix(fmt.Sprint(links[path]), "${inputs."), "}")
		}
		inFlagOrder := func(a, b string) int { return strings.Compare(inputOf(a), inputOf(b)) }
		for _, path := range slices.SortedFunc(maps.Keys(links), inFlagOrder) {
			if source, _ := mapping(s.inputs[inputOf(path)])["default"].(string); source != "" && source != path {
				path += "=" + source
			}
			words = append(words, "--data", path)
		}
		delete(s.with, "links")
		deleteIfEqual(s.fields, "resources", `{"memory":"2GiB"}`)
	}
	if s.with["reproducible"] == true {
		words = append(words, "--reproducible")
		delete(s.with, "reproducible")
	}
	if processes := fmt.Sprint(s.with["processes"]); strings.Trim(processes, "0123456789") == "" {
		words = append(words, "--processes", processes)
		delete(s.with, "processes")
	}
	deleteIfEqual(s.with, "files", `{"files":"."}`)
	delete(s.with, "command")
	delete(s.fields, "operator")
	delete(s.fields, "with")
	return words
}

func deleteIfEqual(fields map[string]any, name, encoded string) {
	if settingText(fields[name]) == encoded {
		delete(fields, name)
	}
}

func (s *submittedScript) remainingSettings() (words []string) {
	for _, settings := range []map[string]any{s.fields, s.with} {
		for _, name := range slices.Sorted(maps.Keys(settings)) {
			words = append(words, "--set", s.name+"."+name+"="+settingText(settings[name]))
		}
	}
	return words
}

// settingText returns a value as --set takes it.
func settingText(value any) string {
	if text, isString := value.(string); isString {
		return text
	}
	encoded, _ := json.Marshal(value) // It was decoded as a JSON value.
	return string(encoded)
}

func (s *submittedScript) arguments() []string {
	if len(s.rest) == 0 {
		return nil
	}
	return append([]string{"--"}, s.rest...)
}
