package python_test

import (
	"strings"
	"testing"

	"github.com/weir-ml/weir/workflow"
)

func TestHandlersAndNestedLoops(t *testing.T) {
	yaml, ok := interpret(t, "testdata", "-m", "weir", "handler.py")
	if _, err := workflow.Compile("handler.yaml", yaml, workflow.Options{}); !ok || err != nil {
		t.Fatalf("%v in\n%s", err, yaml)
	}
	for _, reference := range []string{"${run.number}", "${failure.step}: ${failure.reason}"} {
		if !strings.Contains(yaml, reference) {
			t.Errorf("missing %s in\n%s", reference, yaml)
		}
	}
}
