package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

// TestGoProgramHasAModelOfItsOwn trains the example, which must be as good as it says, and again while its workers die: same digest.
func TestGoProgramHasAModelOfItsOwn(t *testing.T) {
	t.Parallel()
	c := pooledCluster(t)
	examples := absPath(t, "..", "..", "examples")
	folder := t.TempDir()
	build := exec.CommandContext(t.Context(), "go", "build", "-ldflags", "-s -w", "-o", folder, "./experts")
	build.Dir = examples
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	content, err := os.ReadFile(filepath.Join(examples, "experts", "experts.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	spec := filepath.Join(folder, "experts.yaml")
	if err := os.WriteFile(spec, content, 0o600); err != nil {
		t.Fatal(err)
	}
	data := "data=" + filepath.Join(examples, "digits", "digits.csv.gz")
	digest := func(r *runRecord) (digest string) {
		r.step(t, "train").output(t, "digest", &digest)
		return digest
	}
	quiet := c.succeed(t, spec, "-p", data)
	var served string // only a model with an accuracy of 0.95 is
	quiet.step(t, "deploy").output(t, "endpoint", &served)

	disturbed := c.start(t, spec, "-p", data)
	c.await(t, disturbed.Number, "saved a checkpoint at step 100", 1)
	c.kill(t, "worker")
	number := strconv.FormatUint(disturbed.Number, 10)
	c.weir(t, "run", "watch", number)
	if shown := c.weir(t, "run", "show", number); !strings.Contains(shown.stdout, digest(quiet)) {
		t.Errorf("the digest was %s before workers were killed:\n%s", digest(quiet), shown.stdout)
	}
}
