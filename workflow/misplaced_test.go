package workflow

import (
	"strings"
	"testing"
)

func TestStepFieldUnderWithGetsHint(t *testing.T) {
	for _, field := range []string{"restarts", "timeout", "resources", "nonsense"} {
		_, err := Compile("w.yaml", pythonHead+"steps:\n  a: {operator: command, with: {command: [x], "+field+": 1}}\n", Options{})
		if err == nil || strings.Contains(err.Error(), "move it up one level") != (field != "nonsense") {
			t.Errorf("%s: got %v", field, err)
		}
	}
}
