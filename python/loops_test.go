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
	if got, _ := interpret(t, "testdata", "tolerant.py"); got != "[12, None, 16] [7, 507, 1007] ValueError: bad 7\nbad 1007\n" {
		t.Errorf("unexpected output of the local run: %s", got)
	}
}
