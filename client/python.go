package client

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/plugin"
	"github.com/weir-ml/weir/python"
	"github.com/weir-ml/weir/workflow"
)

// pythonWorkflow is the YAML workflow that a Python file generates; see python/weir/__main__.py.
type pythonWorkflow struct {
	// Name is the name of the equivalent YAML file, and Text is its content.
	Name, Text string
	// Lines maps each line of Text to its Python source position, or to nil if it has none.
	Lines []*pythonPosition
}

type pythonPosition struct {
	File string
	Line int
}

// isPython reports whether path names a Python file, or a workflow in one, as in flats.py:daily.
func isPython(path string) bool {
	file, _, _ := strings.Cut(path, ".py:")
	return strings.HasSuffix(path, ".py") || file != path
}

// readPython runs a Python file and returns the workflow that it generates.
func readPython(ctx context.Context, path string) (*pythonWorkflow, error) {
	dir, err := os.MkdirTemp("", "weir-python-*")
	if err != nil {
		return nil, err
	}
	defer func() { _ = os.RemoveAll(dir) }() // best effort
	if err := os.CopyFS(dir, python.Weir); err != nil {
		return nil, err
	}
	interpreter := plugin.Interpreter()
	command := exec.CommandContext(ctx, interpreter, "-m", "weir", "--json", path)
	paths := dir
	if existing := os.Getenv("PYTHONPATH"); existing != "" {
		paths += string(os.PathListSeparator) + existing
	}
	command.Env = append(os.Environ(), "PYTHONPATH="+paths, "PYTHONDONTWRITEBYTECODE=1")
	var stderr bytes.Buffer
	command.Stderr = &stderr
	out, err := command.Output()
	if errors.Is(err, exec.ErrNotFound) {
		return nil, fmt.Errorf("%s: a Python workflow needs %s, which was not found; install it or set WEIR_PYTHON", path, interpreter)
	}
	if err != nil {
		if text := strings.TrimSpace(stderr.String()); text != "" {
			err = errors.New(text)
		}
		return nil, err
	}
	w := new(pythonWorkflow)
	if err := json.Unmarshal(out, w); err != nil {
		return nil, fmt.Errorf("%s: the Python script produced no workflow: %w", path, err)
	}
	return w, nil
}

// mapError rewrites the positions in a validation error from the generated YAML to the Python source.
func (w *pythonWorkflow) mapError(err error) error {
	var problems workflow.Problems
	if w == nil || !errors.As(err, &problems) {
		return err
	}
	stderr := make(workflow.Problems, len(problems))
	for i, problem := range problems {
		stderr[i] = problem
		if filepath.Base(problem.File) != w.Name || problem.Line > len(w.Lines) || w.Lines[problem.Line-1] == nil {
			continue
		}
		pos := w.Lines[problem.Line-1]
		stderr[i] = workflow.Problem{File: displayPath(pos.File), Line: pos.Line, Column: 1, Message: problem.Message}
		if content, err := os.ReadFile(pos.File); err == nil && problem.Excerpt != "" { // A line with a credential has none.
			if lines := strings.Split(string(content), "\n"); pos.Line <= len(lines) {
				stderr[i].Excerpt = fmt.Sprintf("  %d | %s", pos.Line, strings.TrimSpace(lines[pos.Line-1]))
			}
		}
	}
	return stderr
}

// displayPath returns a relative path if path is below the working directory. Otherwise it returns path unchanged.
func displayPath(path string) string {
	cwd, err := os.Getwd()
	if err != nil {
		return path
	}
	if relative, err := filepath.Rel(cwd, path); err == nil && filepath.IsLocal(relative) {
		return relative
	}
	return path
}

var pythonClass = regexp.MustCompile(`(?m)^class\s+(\w+)`)

// checkClasses reports a model class that is not defined in its file, so that the error appears at submission and not
// on a node. A module that is missing from the code is assumed to be an installed package, unless a file has a similar
// name.
func checkClasses(steps []*weirv1.Step, code []codeDir) error {
	for _, step := range steps {
		module, class, isClass := strings.Cut(workflow.ClassOf(step), ":")
		codeSetting, _ := workflow.CodeOf(step)
		index := slices.IndexFunc(code, func(f codeDir) bool { return f.name == workflow.CodeFolder("", codeSetting) })
		if !isClass || index < 0 {
			continue
		}
		f := code[index]
		modulePath := strings.ReplaceAll(module, ".", "/")
		var modules []string
		for _, file := range f.files {
			name, isModule := strings.CutSuffix(filepath.ToSlash(file), ".py")
			if !isModule {
				continue
			}
			modules = append(modules, name)
			if name != modulePath && name != modulePath+"/__init__" {
				continue
			}
			content, err := os.ReadFile(filepath.Join(f.path, file))
			if err != nil {
				return err
			}
			if regexp.MustCompile(`\b` + regexp.QuoteMeta(class) + `\b`).Match(content) {
				modulePath = ""
				break
			}
			var classes []string
			for _, found := range pythonClass.FindAllSubmatch(content, -1) {
				classes = append(classes, string(found[1]))
			}
			return fmt.Errorf("step %s: model.class: %s has no class %s (available: %s)", step.GetName(), file, class, strings.Join(classes, ", "))
		}
		if similar := workflow.Closest(modulePath, modules); modulePath != "" && similar != "" {
			return fmt.Errorf("step %s: model.class: %s.py not found next to the workflow file (did you mean %s:%s?)",
				step.GetName(), modulePath, strings.ReplaceAll(similar, "/", "."), class)
		}
	}
	return nil
}
