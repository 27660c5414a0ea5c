package python_test

import (
	"testing"

	"github.com/weir-ml/weir/workflow"
)

func TestLoopToleratesFailures(t *testing.T) {
	yaml, ok := interpret(t, "testdata", "-m", "weir", "tolerant.py")
	if _, err := workflow.Compile("tolerant.yaml", yaml, workflow.Options{}); !ok || err != nil {
		t.Fatalf("%v in\n%s", err, yaml)
	}
}
