package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

// TestGoSDKModelTrainsDeterministically trains examples/experts to its documented accuracy. It then trains it again
// while killing its workers, and expects the same digest.
func TestGoSDKModelTrainsDeterministically(t *testing.T) {
	t.Parallel()
	c := pooledCluster(t)
	examples := absPath(t, "..", "..", "examples")
	dir := t.TempDir()
	build := exec.CommandContext(t.Context(), "go", "build", "-ldflags", "-s -w", "-o", dir, "./experts")
	build.Dir = examples
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	content, err := os.ReadFile(filepath.Join(examples, "experts", "experts.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	spec := filepath.Join(dir, "experts.yaml")
	if err := os.WriteFile(spec, content, 0o600); err != nil {
		t.Fatal(err)
	}
	data := "data=" + filepath.Join(examples, "digits", "digits.csv.gz")
	digest := func(r *runRecord) (digest string) {
		r.step(t, "train").output(t, "digest", &digest)
		return digest
	}
	baseline := c.mustSucceed(t, spec, "-p", data)
	var served string // The workflow deploys the model only if its accuracy is at least 0.95.
	baseline.step(t, "deploy").output(t, "endpoint", &served)

	faulted := c.startRun(t, spec, "-p", data)
	c.awaitVersion(t, faulted.Number, 100)
	c.kill(t, "worker")
	number := strconv.FormatUint(faulted.Number, 10)
	c.weir(t, "run", "watch", number)
	if shown := c.weir(t, "run", "show", number); !strings.Contains(shown.stdout, digest(baseline)) {
		t.Errorf("want the digest %s, as without kills:\n%s", digest(baseline), shown.stdout)
	}
}
