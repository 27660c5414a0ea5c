package worker_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/worker"
	"github.com/weir-ml/weir/workflow"
)

// manyKeysConfig returns a job with 10,000 keys that occur once and 1,000 that occur ten times. A row takes 1,074 bytes,
// so all take 11.2 MiB, and 17.3 MiB are reserved for them.
func manyKeysConfig(t *testing.T, prefix string) workflow.TrainConfig {
	t.Helper()
	var text strings.Builder
	text.WriteString("user,item,class\n")
	for i := range 10_000 {
		fmt.Fprintf(&text, "%su%d,%[1]si%[3]d,%s\n", prefix, i, i%1000, []string{"no", "yes"}[i%2])
	}
	path := filepath.Join(t.TempDir(), "data.csv")
	if err := os.WriteFile(path, []byte(text.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	data, _, err := dataloader.Describe(t.Context(), worker.OpenFile, dataloader.Description{
		Files: []dataloader.File{{Path: path}}, Label: "class", Categories: []string{"user", "item"}, Holdout: 0.001, Seed: 1,
	})
	if err != nil {
		t.Fatal(err)
	}
	return workflow.TrainConfig{
		Data: data, Model: model.Spec{Factors: 128}, Optimizer: optim.Spec{Name: "adagrad", Rate: 0.1},
		Replicas: 1, Partitions: 6, Batch: 500, Epochs: 1,
	}
}

// firstFailure returns the first failure of a job's tasks, or nil if the job succeeds.
func firstFailure(t *testing.T, g *gang, servers int, memoryBytes uint64, grows bool) (failure *weirv1.TaskFailure) {
	t.Helper()
	g.spec.Resources, g.spec.MemoryGrows = &weirv1.Resources{MemoryBytes: memoryBytes}, grows
	g.begin(1, servers)
	select {
	case failure = <-g.failure:
	case <-g.outputs:
	}
	for _, tk := range g.tasks() {
		tk.kill()
	}
	return failure
}

// baseBytes is a little more than a server needs without rows.
const baseBytes = 64<<20 + 16<<10

func TestServersAskForTheMemoryOfTheirRows(t *testing.T) {
	for name, test := range map[string]struct {
		change    func(c *workflow.TrainConfig)
		servers   int
		mebibytes float64
	}{
		"all keys":                      {func(*workflow.TrainConfig) {}, 1, 17.3},
		"two servers":                   {func(*workflow.TrainConfig) {}, 2, 17.3 / 2},
		"admission":                     {func(c *workflow.TrainConfig) { c.Table.AdmitAfter = 2 }, 1, 1.57 + 0.83},
		"admission in the second epoch": {func(c *workflow.TrainConfig) { c.Table.AdmitAfter, c.Epochs = 2, 2 }, 1, 17.3},
		"expiry":                        {func(c *workflow.TrainConfig) { c.Table.ExpireAfter = 4 }, 1, 17.3 * 3 / 11},
		"stop_after":                    {func(c *workflow.TrainConfig) { c.StopAfter = 2 }, 1, 17.3 * 2 / 11},
		"disk":                          {func(c *workflow.TrainConfig) { c.Table.Disk, c.Table.Memory = true, 4<<20 }, 1, 6},
	} {
		t.Run(name, func(t *testing.T) {
			config := manyKeysConfig(t, "")
			test.change(&config)
			synctest.Test(t, func(t *testing.T) {
				failure := firstFailure(t, newGang(t, config), test.servers, baseBytes, true)
				if got := (float64(failure.GetNeededMemoryBytes()) - baseBytes) / (1 << 20); got < 0.97*test.mebibytes || got > 1.03*test.mebibytes {
					t.Errorf("asked for %.2f MiB for the rows, want %.2f: %v", got, test.mebibytes, failure)
				}
			})
		})
	}
}

func TestOnlyRowsThatCertainlyDoNotFitAreRefused(t *testing.T) {
	for name, test := range map[string]struct {
		change    func(c *workflow.TrainConfig)
		mebibytes uint64
		want      string
	}{
		"too little memory":      {func(*workflow.TrainConfig) {}, 16, "has 16 MiB of memory, but needs at least 20 MiB"},
		"memory that may do":     {func(*workflow.TrainConfig) {}, 20, ""},
		"a small table.memory":   {func(c *workflow.TrainConfig) { c.Table.Memory = 10 << 20 }, 256, "need at least 11.2 MiB, but table.memory is 10"},
		"rows that may not last": {func(c *workflow.TrainConfig) { c.Table.ExpireAfter = 100 }, 16, ""},
		"rows on disk":           {func(c *workflow.TrainConfig) { c.Table.Disk, c.Table.Memory = true, 4<<20 }, 16, ""},
	} {
		t.Run(name, func(t *testing.T) {
			config := manyKeysConfig(t, "")
			test.change(&config)
			synctest.Test(t, func(t *testing.T) {
				failure := firstFailure(t, newGang(t, config), 1, test.mebibytes<<20, false)
				if failure.GetPermanent() != (test.want != "") || !strings.Contains(failure.GetMessage(), test.want) || (test.want == "" && failure != nil) {
					t.Errorf("got %v, want %q", failure, test.want)
				}
			})
		})
	}
}

func TestServersCountTheRowsOfAWarmStart(t *testing.T) {
	store := memoryStore(t)
	_, parent := trainInStore(t, "parent/train", manyKeysConfig(t, "old"), store, noFaults)
	config := manyKeysConfig(t, "new")
	config.From = json.RawMessage(parent)
	has := uint64(baseBytes)
	for _, want := range []float64{17.3 * 9 / 8, 2 * 17.3} { // before the parent's rows are loaded, and before the first step
		synctest.Test(t, func(t *testing.T) {
			g := newGang(t, config)
			g.store = store
			failure := firstFailure(t, g, 1, has, true)
			has = failure.GetNeededMemoryBytes()
			if got := (float64(has) - baseBytes) / (1 << 20); got < 0.97*want || got > 1.03*want {
				t.Fatalf("asked for %.2f MiB for the rows, want %.2f: %v", got, want, failure)
			}
		})
	}
}
