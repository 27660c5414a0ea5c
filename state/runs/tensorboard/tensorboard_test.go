package tensorboard

import (
	_ "embed"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/weir-ml/weir/test/python"
)

// reader is a script that prints what TensorBoard reads from a directory.
//
//go:embed testdata/read_events.py
var reader string

func TestPythonTensorBoardReadsEventFiles(t *testing.T) {
	interpreter := python.With(t, "tensorboard")
	started := time.Unix(1_785_542_400, 0)
	file := Begin(started, "digits-7", map[string]string{"train.epochs": "5", "train.optimizer.name": `"adam"`, "train.fresh": "true", "split.ignore": `["id"]`})
	file = AppendPoint(file, started.Add(time.Second/2), 1, map[string]float64{"loss": 2.5, "accuracy": 0.25})
	file = AppendPoint(file, started.Add(2*time.Second), 300, map[string]float64{"loss": 0.125})
	file = append(file, End(started.Add(3*time.Second), 300, map[string]float64{"evaluate.accuracy": 0.96}, true)...)
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "events.out.tfevents.1785542400.weir"), file, 0o600); err != nil {
		t.Fatal(err)
	}
	program := exec.CommandContext(t.Context(), interpreter, "-c", reader, dir)
	program.Stderr = os.Stderr
	out, err := program.Output()
	const want = `accuracy [(1, 0.25, 1785542400.5)]
loss [(1, 2.5, 1785542400.5), (300, 0.125, 1785542402.0)]
evaluate.accuracy [(300, 0.96, 1785542403.0)]
{'split.ignore': '["id"]', 'train.epochs': 5.0, 'train.fresh': True, 'train.optimizer.name': 'adam'} digits-7 1785542400.0
1 1785542403.0
`
	if err != nil || string(out) != want {
		t.Errorf("%v\n%s\nwant\n%s", err, out, want)
	}
}
