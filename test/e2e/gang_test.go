package e2e

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"github.com/weir-ml/weir/test/python"
)

const gangSpec = `
apiVersion: weir/v1
kind: Workflow
name: gang
inputs: {python: {type: string}}
steps:
  plain:
    operator: command
    resources: {cpu: 0.5, memory: 1GiB}
    with: {command: ["${inputs.python}", ddp.py], processes: 2, checkpoints: shared, environment: {STEPS: "300"}}
  launched:
    operator: command
    after: [plain]
    resources: {cpu: 0.5, memory: 2GiB}
    with: {command: ["${inputs.python}", -m, torch.distributed.run, ddp.py], processes: 2, checkpoints: shared, environment: {STEPS: "300"}}
outputs: {plain: "${steps.plain.accuracy}", launched: "${steps.launched.accuracy}", processes: "${steps.launched.processes}"}
`

// An unmodified torch.distributed script reaches the same accuracy whether Weir or torchrun launches its processes.
func TestPythonTorchDistributedGangTrains(t *testing.T) {
	t.Parallel()
	interpreter := python.With(t, "torch")
	c, dir := newPythonCluster(t, interpreter), t.TempDir()
	script, err := os.ReadFile(filepath.Join("..", "..", "examples", "ddp", "ddp.py"))
	if err != nil {
		t.Fatal(err)
	}
	for name, content := range map[string]string{"gang.yaml": gangSpec, "ddp.py": string(script)} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	var run struct {
		Outputs struct {
			Plain, Launched float64
			Processes       int
		}
	}
	r := c.weir(t, "submit", filepath.Join(dir, "gang.yaml"), "-p", "python="+interpreter, "--watch", "-o", "json")
	if err := json.Unmarshal([]byte(r.stdout), &run); err != nil {
		t.Fatalf("%v, %+v", err, r)
	}
	if o := run.Outputs; o.Plain < 0.95 || o.Plain != o.Launched || o.Processes != 2 {
		t.Errorf("unexpected outputs: %+v", o)
	}
}
