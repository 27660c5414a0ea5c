package worker_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/test/python"
	"github.com/weir-ml/weir/workflow"
)

// The module's frozen body differs in every process, so equal digests show that all processes use the stored base.
func TestPythonFrozenWeightsAndGPUs(t *testing.T) {
	code, err := filepath.Abs("testdata/loops")
	if err != nil {
		t.Fatal(err)
	}
	scratch, store := t.TempDir(), memoryStore(t)
	t.Setenv("WEIR_PYTHON", python.With(t, "torch"))
	t.Setenv("PYTHONPATH", code)
	t.Setenv("TMPDIR", scratch)
	config := trainConfig(t)
	config.Replicas, config.Epochs, config.Model = 2, 2, model.Spec{Program: &model.Program{Class: "probe:Probe"}}
	newJob := func(name string, config workflow.TrainConfig, gpus uint32) *gang {
		g := newGang(t, config)
		g.name, g.store, g.spec.Edition, g.spec.Resources = name, store, uint32(edition.Newest), &weirv1.Resources{Gpus: gpus}
		return g
	}

	first := newJob("FIRST/train", config, 0)
	first.begin(2, 1) // The second worker must adopt the base of the first.
	want := first.wait()
	var trained model.Trained
	if err := json.Unmarshal([]byte(first.modelOutput), &trained); err != nil {
		t.Fatal(err)
	}
	manifest, err := checkpoint.Read(t.Context(), store, trained.Checkpoint)
	if err != nil {
		t.Fatal(err)
	}
	if got := manifest.NumParameters(); got != 4*8+9*3 || trained.Spec.Layout.Base.Bytes < 4*7*8 || trained.Spec.Layout.Network == "" {
		t.Errorf("the checkpoint has %d values, and the layout is %+v", got, trained.Spec.Layout)
	}

	warm := config
	warm.From, warm.Again = json.RawMessage(first.modelOutput), true
	second := newJob("SECOND/train", warm, 0)
	second.begin(1, 1)
	second.wait()
	if !strings.Contains(second.modelOutput, trained.Spec.Layout.Base.Digest) {
		t.Errorf("the warm start has another base: %s", second.modelOutput)
	}

	refused := newJob("FIRST/train", config, 1)
	refused.begin(1, 1)
	failure := <-refused.failure
	lacksCUDA := strings.Contains(failure.GetMessage(), "built without CUDA") // Otherwise the node is at fault, and another may work.
	if failure.GetPermanent() != lacksCUDA || !strings.Contains(failure.GetMessage(), "cannot compute on cuda:0") {
		t.Errorf("without a usable GPU: got failure %v", failure)
	}
	for _, tk := range refused.tasks() {
		tk.kill()
	}

	if err := os.WriteFile(filepath.Join(scratch, "stand-in"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	onGPUs := newJob("FIRST/train", config, 2)
	onGPUs.begin(1, 1)
	if got := onGPUs.wait(); got != want {
		t.Errorf("on the stand-in device: got %+v, want %+v", got, want)
	}
	if used, _ := filepath.Glob(filepath.Join(scratch, "cuda:[01]")); len(used) != 2 {
		t.Errorf("the two processes used the GPUs %v", used)
	}
}
