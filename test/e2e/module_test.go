package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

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

// moduleFile has what people use and what makes results hard to repeat: dropout, running averages, and something printed.
const moduleFile = `import torch


class Net(torch.nn.Module):
    def __init__(self, inputs: int, outputs: int, hidden: int) -> None:
        super().__init__()
        print("a net of", inputs, hidden, outputs)
        self.first, self.last = torch.nn.Linear(inputs, hidden), torch.nn.Linear(hidden, outputs)
        self.norm, self.dropout = torch.nn.BatchNorm1d(hidden), torch.nn.Dropout(0.1)

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        return self.last(self.dropout(torch.relu(self.norm(self.first(x)))))
`

// TestPythonModuleTrainsToOneDigest trains a PyTorch module, and again while its workers and servers die.
func TestPythonModuleTrainsToOneDigest(t *testing.T) {
	c := clusterFor(t, python.With(t, "torch"))
	folder := t.TempDir()
	if err := os.Mkdir(filepath.Join(folder, "nets"), 0o700); err != nil {
		t.Fatal(err)
	}
	spec := filepath.Join(folder, "module.yaml")
	for path, content := range map[string]string{spec: moduleSpec, filepath.Join(folder, "nets", "digits.py"): moduleFile} {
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
	if soak {
		kills, epochs = 20, 180 // A process that dies again and again at the same version would fail the step.
	}
	inputs := []string{"-p", "data=" + data, "-p", fmt.Sprint("epochs=", epochs)}
	quiet := c.succeed(t, spec, inputs...)
	var accuracy float64
	if quiet.step(t, "evaluate").output(t, "accuracy", &accuracy); accuracy < 0.95 {
		t.Errorf("its accuracy is %g", accuracy)
	}
	disturbed := c.start(t, spec, inputs...)
	for i := range kills {
		c.awaitVersion(t, disturbed.Number, uint64(11*epochs*(i+1)/(kills+1)))
		c.kill(t, []string{"worker", "ps"}[i%2])
	}
	if c.awaitEnd(t, disturbed); digest(disturbed) != digest(quiet) {
		t.Errorf("the digest is %s, and was %s before anything was killed", digest(disturbed), digest(quiet))
	}
}
