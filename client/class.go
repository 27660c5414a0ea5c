package client

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow"
)

var pythonClass = regexp.MustCompile(`(?m)^class\s+(\w+)`)

// checkClasses reports a model class that is not defined in its file, so that the error appears at submission and not
// on a node. A module that is missing from the code is assumed to be an installed package, unless a file has a similar
// name.
func checkClasses(steps []*weirv1.Step, code []codeDir) error {
	for _, step := range steps {
		module, class, isClass := strings.Cut(workflow.ClassOf(step), ":")
		codeSetting, _ := workflow.CodeOf(step)
		pos := slices.IndexFunc(code, func(f codeDir) bool { return f.name == workflow.CodeFolder("", codeSetting) })
		if !isClass || pos < 0 {
			continue
		}
		f := code[pos]
		wanted := strings.ReplaceAll(module, ".", "/")
		var modules []string
		for _, file := range f.files {
			name, isModule := strings.CutSuffix(filepath.ToSlash(file), ".py")
			if !isModule {
				continue
			}
			if modules = append(modules, name); name != wanted && name != wanted+"/__init__" {
				continue
			}
			content, err := os.ReadFile(filepath.Join(f.path, file))
			if err != nil {
				return err
			}
			if regexp.MustCompile(`\b` + regexp.QuoteMeta(class) + `\b`).Match(content) {
				wanted = ""
				break
			}
			var classes []string
			for _, found := range pythonClass.FindAllSubmatch(content, -1) {
				classes = append(classes, string(found[1]))
			}
			return fmt.Errorf("step %s: model.class: %s has no class %s (available: %s)", step.GetName(), file, class, strings.Join(classes, ", "))
		}
		if similar := workflow.Closest(wanted, modules); wanted != "" && similar != "" {
			return fmt.Errorf("step %s: model.class: %s.py not found next to the workflow file (did you mean %s:%s?)", step.GetName(), wanted, strings.ReplaceAll(similar, "/", "."), class)
		}
	}
	return nil
}
