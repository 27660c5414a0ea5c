package worker_test

import (
	"encoding/json"
	"testing"
	"testing/synctest"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/worker/internal/operator"
	"github.com/weir-ml/weir/workflow"
)

// Tasks ask for more memory only if theirs is a default.
func TestTasksAskForTheMemoryOfTheirModel(t *testing.T) {
	config, store := trainConfig(t), memoryStore(t)
	tooLittle := &weirv1.Resources{MemoryBytes: 32 << 20}
	synctest.Test(t, func(t *testing.T) {
		g := newGang(t, config)
		g.spec.Resources, g.spec.MemoryGrows = tooLittle, true
		g.begin(1, 1)
		if failure := <-g.failure; failure.GetNeededMemoryBytes() <= 64<<20 || failure.GetPermanent() {
			t.Errorf("the server reported %v", failure)
		}
		for _, tk := range g.tasks() {
			tk.kill()
		}
	})

	_, output := trainInStore(t, trainingName, config, store, noFaults)
	export := workflow.ExportConfig{Name: "own"}
	if err := json.Unmarshal([]byte(output), &export.Model); err != nil {
		t.Fatal(err)
	}
	for _, grows := range []bool{true, false} {
		step := stepOf(t, store, export)
		step.Spec.Resources, step.Spec.MemoryGrows = tooLittle, grows
		if _, err := operator.Export(t.Context(), step); (err != nil) != grows || (operator.NeededMemory(err) > 128<<20) != grows {
			t.Errorf("export with a default of %v: %v", grows, err)
		}
	}
}
