package python_test

import "testing"

func TestDivergeDisregardsTheLastBitsOfTheNorm(t *testing.T) {
	out, ok := interpret(t, ".", "-c", `
from weir.inspection import _metrics_differ

assert not _metrics_differ({"gradient_norm": 3}, {"gradient_norm": 3.0000002})
assert not _metrics_differ({"gradient_norm": "NaN"}, {"gradient_norm": "NaN"})
assert _metrics_differ({"gradient_norm": 3}, {"gradient_norm": 3.001})
assert _metrics_differ({"loss": 3}, {"loss": 3.0000002})`)
	if !ok {
		t.Error(out)
	}
}
