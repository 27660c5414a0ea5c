package e2e

import (
	"os"
	"testing"

	"github.com/weir-ml/weir/internal/test/hang"
	"github.com/weir-ml/weir/internal/test/soak"
)

// TestRecommenderLearnsOnlineDespiteKills runs examples/recommender, which checks its own claims. It takes about three
// minutes.
func TestRecommenderLearnsOnlineDespiteKills(t *testing.T) {
	soak.Only(t)
	t.Parallel()
	script := absPath(t, "..", "..", "examples", "recommender", "run.py")
	r := runWithin(t, 2*hang.Timeout, "python3", os.Environ(), script, "--weir", weirBinary(t), "--kill")
	if r.code != 0 {
		t.Fatalf("exit code %d:\n%s%s", r.code, r.stdout, r.stderr)
	}
	t.Log(r.stdout)
}
