package python_test

import (
	"os/exec"
	"testing"

	"github.com/weir-ml/weir/test/python"
)

// Without an optimizer, the sum of all replicas' pushes replaces a value. A key that no replica pushes is unchanged.
func TestPythonKVStoreReplacesOnlyPushedKeys(t *testing.T) {
	program := exec.Command(python.With(t, "numpy"), "-c", `
import numpy as np
import weir
import weir.gang

class GangWithPeer(weir.gang.LocalGang):
    """Simulates a second replica that pushes 5 for the first key only."""
    def step(self, records, loss):
        self.gradient += np.array([5, -0.0, -0.0], np.float32)
        super().step(records, loss)

weir.gang._gang = GangWithPeer()
store = weir.kv()
store.init(["a", "b", "c"], [np.ones(1), np.ones(1), np.ones(1)])
for step in store.steps(2):
    store.push("c", np.array([-0.0]))
found = [float(value[0]) for value in store.pull(["a", "b", "c"])]
assert found == [5, 1, 0], found`)
	program.Env = append(program.Environ(), "PYTHONPATH=.", "PYTHONDONTWRITEBYTECODE=1")
	if out, err := program.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
