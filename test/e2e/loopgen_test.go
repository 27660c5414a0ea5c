package e2e

import (
	"encoding/json"
	"errors"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/weir-ml/weir/internal/test/loopgen"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/test/python"
)

// TestGeneratedLoopsOnACluster runs the first of the workflows that the tests of package workflow simulate.
func TestGeneratedLoopsOnACluster(t *testing.T) {
	soak.Only(t)
	c := newCluster(t, "WEIR_PYTHON="+python.System(t))
	runner := func(main string) loopgen.Runner {
		return func(t *testing.T, w loopgen.Workflow) (string, error) {
			t.Helper()
			spec := filepath.Join(w.Write(t), main)
			var inputs []string
			for name, value := range w.Inputs {
				inputs = append(inputs, "-p", name+"="+value)
			}
			if r := c.weir(t, append([]string{"validate", spec}, inputs...)...); r.code != 0 {
				return "", errors.New(r.stdout + r.stderr)
			}
			number := strconv.FormatUint(c.mustSucceed(t, spec, inputs...).Number, 10)
			var run struct{ Outputs struct{ Got json.RawMessage } }
			if err := json.Unmarshal([]byte(c.outputOrFail(t, "run", "show", number, "-o", "json")), &run); err != nil {
				t.Fatal(err)
			}
			return string(run.Outputs.Got), nil
		}
	}
	loopgen.Check(t, loopgen.YAML, 450, runner("main.yaml"))
	loopgen.Check(t, loopgen.Python, 50, runner("main.py:generated"))
}
