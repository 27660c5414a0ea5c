package workflow

import (
	"encoding/json"
	"path"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/workflow/internal/operator"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// CodeFolder returns the code directory of a step, relative to the directory of the submitted spec. It is "" for that
// directory itself, and NoCode if the step has none. body locates the step's workflow (see Children.body), and code is
// the step's "code" setting.
func CodeFolder(body, code string) string {
	if code == NoCode {
		return NoCode
	}
	file, _, _ := strings.Cut(body, "#")
	if dir := resolvePath(file, code); dir != "." {
		return dir
	}
	return ""
}

// resolvePath resolves name relative to the directory of a workflow file. All files of a registered workflow resolve to
// paths below the workflow's name, even files outside its directory: train@3/../lib is not the caller's lib.
func resolvePath(file, name string) string {
	registered, innerPath, _ := strings.Cut(file, "/")
	if !isRegistered(registered) {
		return path.Join(path.Dir(file), name)
	}
	if found := path.Join(path.Dir(innerPath), name); found != "." {
		return registered + "/" + found
	}
	return registered
}

// CodeFolders returns, sorted, the code directories of all steps in a spec and in the workflows that it references. It
// omits directories that depend on an input.
func CodeFolders(source string, workflows map[string]string) []string {
	dirs := codeDirs("", allSteps(syntax.Parse(syntax.NewReporter("", source))))
	for name, text := range workflows {
		dirs = append(dirs, codeDirs(name, allSteps(syntax.Parse(syntax.NewReporter("", text))))...)
	}
	slices.Sort(dirs)
	return slices.Compact(dirs)
}

// ChangedCode compares run with from, an earlier run, and returns the steps whose code or Python lock has changed.
func ChangedCode(run, from *weirv1.Run) (changed []string) {
	if !run.OwnFolders || !from.OwnFolders { // Commands ran in the agent's working directory, whose content is unknown.
		return nil
	}
	before, after := codeDigests(from), codeDigests(run)
	steps := syntax.Parse(syntax.NewReporter("", run.Spec)).Get("steps")
	for _, step := range run.Steps {
		source := steps.Get(step.Name)
		dirs := codeDirs("", append(allSteps(source), syntax.Field{Value: source}))
		if code, runs := CodeOf(step); runs { // The directory may come from an input.
			dirs = []string{CodeFolder(run.Body, code)}
		}
		if step.Children != nil && step.Children.Body != "" && !strings.HasPrefix(step.Children.Body, "#") { // A workflow file may reference others.
			dirs = append(dirs, CodeFolders("", run.Workflows)...)
		}
		if slices.ContainsFunc(dirs, func(dir string) bool { return before[dir] != after[dir] }) || locksDiffer(run, from, step) {
			changed = append(changed, step.Name)
		}
	}
	return changed
}

// CodeOf returns the "code" setting of a step, and whether the step runs user code: a command, a custom training loop
// or a custom model.
func CodeOf(step *weirv1.Step) (code string, runs bool) {
	if traits := TraitsOf(step.GetOperator()); traits.RunsCommand || traits.CustomLoop {
		var config struct{ Code string }
		_ = json.Unmarshal([]byte(step.GetConfig()), &config) // Invalid settings are reported when the step runs.
		return config.Code, true
	}
	p := programOf(step)
	return p.Folder, p.Class != "" || len(p.Command) > 0
}

// programOf returns the custom model of a training job, or the zero Program if there is none.
func programOf(step *weirv1.Step) model.Program {
	var config struct {
		Model model.Program `json:"model"`
	}
	if !TraitsOf(step.GetOperator()).BuiltInLoop() || json.Unmarshal([]byte(step.GetConfig()), &config) != nil {
		return model.Program{}
	}
	return config.Model
}

// ClassOf returns the Python class of a training job's model, such as net:Net, or "".
func ClassOf(step *weirv1.Step) string { return programOf(step).Class }

// pythonProcesses returns the number of PyTorch processes that each worker of a step starts.
func pythonProcesses(step *weirv1.Step) int {
	if programOf(step).Class != "" {
		return 1
	}
	var config ReplicateConfig
	if !TraitsOf(step.GetOperator()).CustomLoop || json.Unmarshal([]byte(step.GetConfig()), &config) != nil {
		return 0
	}
	return (config.Replicas + config.Workers - 1) / max(config.Workers, 1)
}

func codeDigests(run *weirv1.Run) map[string]string {
	digests := make(map[string]string, len(run.Code))
	for _, dir := range run.Code {
		digests[dir.GetName()] = dir.GetContent().GetDigest()
	}
	return digests
}

// codeDirs returns the code directories of steps of the workflow at the path file.
func codeDirs(file string, steps []syntax.Field) (dirs []string) {
	for _, step := range steps {
		op, with := operator.OfStep(step.Value), step.Value.Get("with")
		runsCode := op.RunsCommand || op.CustomLoop
		if op.BuiltInLoop() {
			with = with.Get("model")
			runsCode = with.Get("class") != nil || with.Get("command") != nil
		}
		code := with.Get("code").StringValue()
		if dir := CodeFolder(file, code); runsCode && dir != NoCode && !strings.Contains(code, "${") {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}

// NoCode is the value of the setting "code" that gives a command an empty work directory.
const NoCode = "none"
