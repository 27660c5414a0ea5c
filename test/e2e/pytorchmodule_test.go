package e2e

import (
	_ "embed"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/test/python"
)

const moduleSpec = `apiVersion: weir/v1
kind: Workflow
name: module
inputs: {data: {type: file}, epochs: {type: integer}}
steps:
  split: {operator: split, with: {data: "${inputs.data}", label: label, normalize: together}}
  train:
    operator: train
    restarts: 100
    with:
      data: ${steps.split.train}
      model: {class: "nets.digits:Net", arguments: {hidden: 48}}
      optimizer: {name: adam, rate: 0.003}
      epochs: ${inputs.epochs}
      checkpoint_every: 40
  evaluate: {operator: evaluate, with: {data: "${steps.split.test}", model: "${steps.train.model}"}}
`

// moduleFile uses common features that threaten determinism: dropout, running averages, and printing to standard
// output.
//
//go:embed testdata/programs/digits_module.py
var moduleFile string

// TestPythonModuleTrainsDeterministically trains a PyTorch module twice, the second time while workers and servers are
// killed.
func TestPythonModuleTrainsDeterministically(t *testing.T) {
	t.Parallel()
	c := newPythonCluster(t, python.With(t, "torch"))
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "nets"), 0o700); err != nil {
		t.Fatal(err)
	}
	spec := filepath.Join(dir, "module.yaml")
	for path, content := range map[string]string{spec: moduleSpec, filepath.Join(dir, "nets", "digits.py"): moduleFile} {
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	data := absPath(t, "..", "..", "examples", "digits", "digits.csv.gz")
	digest := func(r *runRecord) (digest string) {
		r.step(t, "train").output(t, "digest", &digest)
		return digest
	}
	kills, epochs := 2, 15
	if soak.Enabled() {
		kills, epochs = 20, 180 // Repeated crashes at the same training step would fail the job.
	}
	inputs := []string{"-p", "data=" + data, "-p", fmt.Sprint("epochs=", epochs)}
	baseline := c.mustSucceed(t, spec, inputs...)
	var accuracy float64
	baseline.step(t, "evaluate").output(t, "accuracy", &accuracy)
	if accuracy < 0.95 {
		t.Errorf("accuracy = %g, want at least 0.95", accuracy)
	}
	faulted := c.startRun(t, spec, inputs...)
	for i := range kills {
		c.awaitVersion(t, faulted.Number, uint64(11*epochs*(i+1)/(kills+1)))
		c.kill(t, []string{"worker", "ps"}[i%2])
	}
	c.awaitEnd(t, faulted)
	if digest(faulted) != digest(baseline) {
		t.Errorf("digest = %s, want %s as without kills", digest(faulted), digest(baseline))
	}
}
