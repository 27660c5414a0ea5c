package workflow

import (
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow/internal/cachekey"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// CommandReads reports whether a command, at any depth, may read the file input with the given name and JSON value. A
// client must then record all files of a directory, and not only those of its table.
func (w *Workflow) CommandReads(name, value string) bool {
	return slices.ContainsFunc(w.commandSettings, func(settings string) bool { return mentionsInput(settings, name, value) })
}

func mentionsInput(settings, name, value string) bool {
	return cachekey.Mentions(settings, value) || strings.Contains(settings, "${inputs."+name+"}")
}

// assumeCommands notes the inputs of a registered workflow that only the cluster can resolve. It may have commands.
func (s *session) assumeCommands(with *syntax.Node) {
	for _, field := range with.FieldsOrNil() {
		s.commandSettings = append(s.commandSettings, syntax.EncodeJSON(field.Value.StringValue()))
	}
}

// readersOfChangedDirectories returns the steps with a command whose input directory differs between two runs.
func (w *Workflow) readersOfChangedDirectories(before, after map[string]*weirv1.InputFile) map[string]bool {
	readers := make(map[string]bool)
	for name, value := range w.Values() {
		if !w.CommandReads(name, value) || cachekey.DirectoryDigest(value, before) == cachekey.DirectoryDigest(value, after) {
			continue
		}
		isNestedDefault := strings.Contains(name, "#") // Any child run may use it.
		for _, step := range w.steps {
			hasChildren := step.Children != nil
			mayRunCommand := hasChildren || TraitsOf(step.Operator).RunsCommand
			if (mayRunCommand && mentionsInput(step.Config, name, value)) || (hasChildren && isNestedDefault) {
				readers[step.Name] = true
			}
		}
	}
	return readers
}

// ChangedInputNote follows a path in a note of a command. It is stored in runs, and must not change.
const ChangedInputNote = " changed while the step was running, so the result may not match the recorded input, and is not reused"

// HadChangingInput reports whether a command read an input in place that changed meanwhile.
func HadChangingInput(step *weirv1.Step) bool {
	return strings.Contains(step.Outputs["notes"], ChangedInputNote)
}
