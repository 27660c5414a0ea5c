package worker_test

import (
	"encoding/json"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/worker"
	"github.com/weir-ml/weir/workflow"
)

// A run from the first release (commit fb8299c) must produce the same digest when this release repeats or resumes it.
// The file has values that later editions parse differently.
func TestFirstEditionRunKeepsItsDigest(t *testing.T) {
	const wantDigest = "9f82643782b35d6204f132eefb75b8b7aa47da9138eff8b72bcf984b8b7d9ab7"
	spec, err := os.ReadFile("testdata/released/trips.yaml")
	if err != nil {
		t.Fatal(err)
	}
	path, err := filepath.Abs("testdata/released/trips.csv")
	if err != nil {
		t.Fatal(err)
	}
	compiled, err := workflow.Compile("trips.yaml", string(spec), workflow.Options{Inputs: map[string]string{"data": strconv.Quote(path)}})
	if err != nil {
		t.Fatal(err)
	}
	run := &weirv1.Run{Steps: compiled.Steps(), Inputs: compiled.Values(), State: weirv1.RunState_RUN_STATE_PENDING}
	workflow.Proceed(run, time.Time{})
	step := worker.Step{Logger: slog.New(slog.DiscardHandler), Spec: &weirv1.TaskSpec{Config: run.Steps[0].Config, Seed: compiled.Seed}}
	outputs, err := worker.Split(t.Context(), step)
	if err != nil {
		t.Fatal(err)
	}
	encoded := make(map[string]string)
	for name, value := range outputs {
		text, err := json.Marshal(value)
		if err != nil {
			t.Fatal(err)
		}
		encoded[name] = string(text)
	}
	if err := workflow.StartStep(run, "split", time.Time{}); err != nil {
		t.Fatal(err)
	}
	if err := workflow.SucceedStep(run, "split", encoded, time.Time{}); err != nil {
		t.Fatal(err)
	}
	workflow.Proceed(run, time.Time{})
	step.Spec.Config = run.Steps[1].Config
	training, err := worker.OpenSingle(t.Context(), step)
	if err != nil {
		t.Fatal(err)
	}
	if digest, err := training.Train(t.Context()); err != nil || digest != wantDigest {
		t.Errorf("got digest %s, %v; want %s as in the first release", digest, err, wantDigest)
	}
}
