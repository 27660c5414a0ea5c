package workflow_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weir-ml/weir/workflow"
)

func TestInstructionSetSelectsNodesExceptForServers(t *testing.T) {
	compile := func(operator, settings string) (*workflow.Workflow, error) {
		const spec = "apiVersion: weir/v1\nkind: Workflow\nname: x\nsteps:\n  a: {operator: %s, with: {command: [python3, train.py], %s}}\n"
		return workflow.Compile("spec.yaml", fmt.Sprintf(spec, operator, settings), workflow.Options{})
	}
	for _, c := range []struct{ operator, settings, want string }{
		{"replicate", "replicas: 2", ""},
		{"replicate", "instruction_set: portable", ""},
		{"replicate", "instruction_set: avx512", "ROLE_WORKER kernels [avx512]"},
		{"command", "reproducible: true, instruction_set: avx2", "ROLE_COMMAND kernels [avx2 avx512]"},
	} {
		compiled, err := compile(c.operator, c.settings)
		if err != nil {
			t.Fatal(err)
		}
		var got strings.Builder
		for _, group := range compiled.Steps()[0].Groups {
			for _, where := range group.Where {
				fmt.Fprintf(&got, "%v %s %v", group.Role, where.Label, where.Values)
			}
		}
		if got.String() != c.want {
			t.Errorf("%s requires %q, want %q", c.settings, &got, c.want)
		}
	}
	if _, err := compile("command", "instruction_set: avx2"); err == nil || !strings.Contains(err.Error(), "add 'reproducible: true'") {
		t.Errorf("a plain command: %v", err)
	}
}
