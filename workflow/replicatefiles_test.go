package workflow_test

import (
	"strings"
	"testing"

	"github.com/weir-ml/weir/workflow"
)

func TestLoopFileCannotHaveTheNameOfAnOutput(t *testing.T) {
	for name, isRefused := range map[string]bool{"model": true, "loss": true, "best": false} {
		spec := "apiVersion: weir/v1\nkind: Workflow\nname: x\nsteps:\n" +
			"  a: {operator: replicate, with: {command: [python3, train.py], files: {" + name + ": out}}}\n"
		_, err := workflow.Compile("spec.yaml", spec, workflow.Options{})
		if (err != nil) != isRefused || (isRefused && !strings.Contains(err.Error(), "give the file another name")) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
