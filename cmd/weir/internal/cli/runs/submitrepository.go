package runs

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/weir-ml/weir/client"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/workflow"
)

// repositoryOptions are the flags with which 'weir submit' runs a script or module from the root of its repository.
type repositoryOptions struct {
	code, module string
	data         []string
}

func (opts repositoryOptions) isSet() bool {
	return opts.code != "" || opts.module != "" || len(opts.data) > 0
}

// repositoryWorkflow has the memory of a reproducible script, because the default of a command is too small for PyTorch.
const repositoryWorkflow = `apiVersion: weir/v1
kind: Workflow
name: %[1]q
inputs: %[2]s

steps:
  %[1]q:
    operator: command
    resources: {memory: 2GiB}
    with: %[3]s
`

// generate adds the workflow that the flags describe to overrides, and returns its path. files and arguments are those of
// 'weir submit' before and after "--".
func (opts repositoryOptions) generate(files, arguments []string, script scriptOptions, overrides *client.Overrides) (string, error) {
	root, err := filepath.Abs(opts.code)
	if err != nil {
		return "", err
	}
	if info, err := os.Stat(root); err != nil || !info.IsDir() {
		return "", exitcode.Usagef("--code %s: not a directory; specify the root of the repository", opts.code)
	}
	name, entry, err := opts.entryPoint(root, files)
	if err != nil {
		return "", err
	}
	inputs, links := make(map[string]any), make(map[string]string)
	for i, text := range opts.data {
		path, source, err := parseData(root, text)
		if err != nil {
			return "", err
		}
		if links[path] != "" {
			return "", exitcode.Usagef("--data %s: the path %s is given twice; remove one", text, path)
		}
		input := "data"
		if i > 0 {
			input = fmt.Sprint("data", i+1)
		}
		inputs[input] = map[string]string{"type": "file", "default": source}
		links[path] = "${inputs." + input + "}"
		overrides.NotCode = append(overrides.NotCode, path)
	}
	settings := script.settings(append([]string{"python3", "-m", "weir", "--repository"}, entry...), arguments)
	settings["files"] = map[string]string{"files": "."}
	settings["links"] = links // Even if it is empty, it makes a cluster refuse the run unless all agents know --repository.
	overrides.Spec = fmt.Sprintf(repositoryWorkflow, name, flowYAML(inputs), flowYAML(settings))
	return filepath.Join(root, name+".weir.yaml"), nil // A file of this name is not uploaded, and NAME.yaml may be a configuration.
}

var (
	moduleName    = regexp.MustCompile(`^[\pL\d_][\pL\d_-]*(\.[\pL\d_-]+)*$`)
	notInStepName = regexp.MustCompile(`^[^a-z]+|[^a-z0-9]+`)
)

// entryPoint returns the name of the step, and the arguments with which Python starts the module or script.
func (opts repositoryOptions) entryPoint(root string, files []string) (name string, entry []string, err error) {
	switch {
	case opts.module != "" && len(files) > 0:
		return "", nil, exitcode.Usagef("--module cannot be combined with the file %s; put the module's arguments after --", files[0])
	case opts.module != "" && (!moduleName.MatchString(opts.module) || strings.HasSuffix(opts.module, ".py")):
		return "", nil, exitcode.Usagef("--module %s: not a module name; write one such as lab.train", opts.module)
	case opts.module != "":
		return stepName(opts.module[strings.LastIndexByte(opts.module, '.')+1:]), []string{"-m", opts.module}, nil
	case len(files) != 1 || filepath.Ext(files[0]) != ".py":
		return "", nil, exitcode.Usagef("--code and --data are for a Python script or --module; name it again with --from-run, " +
			"or, in a workflow, set 'code' and 'links' on the command step")
	}
	if _, err := os.Stat(files[0]); err != nil {
		return "", nil, exitcode.Wrap(exitcode.Usage, err)
	}
	path, isInside := relativeTo(root, files[0])
	if !isInside {
		return "", nil, exitcode.Usagef("%s: not inside the code directory %s; set --code to a directory that contains it", files[0], root)
	}
	return stepName(strings.TrimSuffix(filepath.Base(path), ".py")), []string{path}, nil
}

func stepName(module string) string {
	name := notInStepName.ReplaceAllString(strings.ToLower(module), "-")
	return cmp.Or(strings.Trim(fmt.Sprintf("%.60s", name), "-"), "script")
}

// parseData parses a value of --data into a path in the work directory and the default of a file input.
func parseData(root, text string) (path, source string, err error) {
	path, source, hasSource := strings.Cut(text, "=")
	if _, err := os.Stat(text); err == nil || !hasSource { // The name of a directory may contain "=".
		path, isInside := relativeTo(root, text)
		if !isInside {
			return "", "", exitcode.Usagef("--data %s: not inside the code directory; name the path that the script reads, as in --data data=%[1]s", text)
		}
		return path, path, nil
	}
	path = filepath.Clean(path)
	if !filepath.IsLocal(path) || path == "." || source == "" || strings.Contains(source, "://") {
		return "", "", exitcode.Usagef("--data %s: invalid format; use a relative path and a local directory or dataset, such as data=/mnt/images", text)
	}
	if _, isDataset := workflow.ParseName(source); !isDataset {
		source, err = filepath.Abs(source)
	}
	return path, source, err
}

// relativeTo returns a path relative to root, and whether it is below root.
func relativeTo(root, path string) (relative string, isInside bool) {
	path, err := filepath.Abs(path)
	if err == nil {
		relative, err = filepath.Rel(root, path)
	}
	return relative, err == nil && relative != "." && filepath.IsLocal(relative)
}

// flowYAML formats settings as JSON, which is valid YAML.
func flowYAML(settings map[string]any) string {
	var text strings.Builder
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	encoder.SetIndent("    ", "  ")
	_ = encoder.Encode(settings) // These types always encode.
	return strings.TrimSpace(text.String())
}
