package workflow

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// Needs lists the local files that a client must upload to submit a spec.
type Needs struct {
	// Workflows are the referenced workflow files that are missing from Options.Workflows. While any files are missing,
	// the other fields are empty.
	Workflows []string
	// Files are the file inputs, under their names in Options.Inputs.
	Files []NeededFile
	// Code lists the code directories of the steps, relative to the spec's directory.
	Code []string
	// Python lists the environments to resolve.
	Python []*weirv1.PythonEnvironment
}

// NeededFile is a file input with its value: a path, directory or glob.
type NeededFile struct {
	Input, Path string
	// Default is set if Path is a default in a workflow file. Path is then relative to Folder, which is relative to the
	// spec's directory.
	Default bool
	Folder  string
	// Whole is set if a command may read the input; see Workflow.CommandReads.
	Whole bool
}

// FindNeeds returns the files that a client must upload. If the spec is invalid, the error is of type Problems.
func FindNeeds(file, source string, o Options) (Needs, error) {
	var needs Needs
	Gather(source, func(name string) (string, error) {
		text, known := o.Workflows[name]
		if !known {
			needs.Workflows = append(needs.Workflows, name)
		}
		return text, nil
	})
	if len(needs.Workflows) > 0 {
		slices.Sort(needs.Workflows)
		return needs, nil
	}
	if err := CheckCredentials(file, source, o); err != nil {
		return needs, err
	}
	w, err := Compile(file, source, o)
	if err != nil {
		return needs, err
	}
	needs.Files = w.neededFiles(slices.Concat(w.inputs, w.files))
	needs.Code, needs.Python = SeenFolders(source, o.Workflows, w.Steps()), w.Environments()
	return needs, nil
}

// FileInputs returns the inputs that name a path or a URL, including those of referenced workflows. The workflow must have
// been compiled without Options.Names, so that the names of datasets are recognized.
func (w *Workflow) FileInputs() []NeededFile {
	inputs := slices.Concat(w.inputs, w.files)
	for _, name := range sortedKeys(w.givenInputs) {
		if strings.Contains(name, "#") { // See DefaultFiles.
			inputs = append(inputs, Input{Name: name, Kind: File, Value: w.givenInputs[name]})
		}
	}
	return w.neededFiles(inputs)
}

func (w *Workflow) neededFiles(inputs []Input) (files []NeededFile) {
	for _, input := range inputs {
		var path string
		if input.Kind != File || json.Unmarshal([]byte(cmp.Or(input.Value, input.Default)), &path) != nil {
			continue
		}
		if _, isName := ParseName(path); isName { // It is already registered in the cluster.
			continue
		}
		if _, isDeployment := DeploymentData(path); isDeployment {
			continue
		}
		_, isGiven := w.givenInputs[input.Name]
		needed := NeededFile{Input: input.Name, Path: path, Default: !isGiven, Whole: w.CommandReads(input.Name, cmp.Or(input.Value, input.Default))}
		if file, _, isNested := strings.Cut(input.Name, "#"); isNested {
			needed.Folder = resolvePath(file, "")
		}
		files = append(files, needed)
	}
	return files
}

// SeenFolders is like CodeFolders, but also returns the directories of the compiled steps, which may come from inputs.
func SeenFolders(source string, workflows map[string]string, steps []*weirv1.Step) []string {
	dirs := CodeFolders(source, workflows)
	for _, step := range steps {
		if code, runs := CodeOf(step); runs && code != NoCode {
			dirs = append(dirs, CodeFolder("", code))
		}
	}
	slices.Sort(dirs)
	return slices.Compact(dirs)
}

// Gather reads the workflow files that a spec references, directly or indirectly, and their Slurm scripts. The result
// is suitable for Options.Workflows. read is called with paths relative to the spec's directory. Unreadable files are
// omitted, and Compile then reports the reference to them.
func Gather(source string, read func(path string) (string, error)) map[string]string {
	sources := make(map[string]string)
	gather("", source, sources, read)
	return sources
}

func gather(from, source string, sources map[string]string, read func(path string) (string, error)) {
	steps := allSteps(syntax.Parse(syntax.NewReporter("", source)))
	for _, step := range steps {
		name := step.Value.Get("operator").StringValue()
		key := resolvePath(from, name)
		if _, known := sources[key]; known || len(sources) == maxSteps || !isWorkflow(name) || isRegistered(name) {
			continue
		}
		if text, err := read(key); err == nil {
			sources[key] = text
			gather(key, text, sources, read)
		}
	}
	for _, step := range steps {
		if script := scriptOf(step.Value); script != nil && script.Form == syntax.FormString && len(sources) < maxSteps {
			key := resolvePath(from, script.StringValue())
			if text, err := read(key); err == nil {
				sources[key] = text
			}
		}
	}
}
