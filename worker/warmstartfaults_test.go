package worker_test

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/synth"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/test/budget"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/worker"
	"github.com/weir-ml/weir/workflow"
)

// trainInStore runs a training job in a store that may hold the output of earlier jobs.
func trainInStore(t *testing.T, name string, config workflow.TrainConfig, store blob.Store, injectFaults func(g *gang)) (r result, trained string) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		g := newGang(t, config)
		g.name, g.store = name, store
		injectFaults(g)
		r = g.wait()
		trained = g.modelOutput
	})
	return r, trained
}

func memoryStore(t *testing.T) blob.Store {
	t.Helper()
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	return store
}

func noFaults(g *gang) { g.begin(2, 2) }

// Two chained jobs of one epoch equal one job of two epochs bit for bit, because the optimizer state carries over.
func TestWarmStartEqualsLongerJob(t *testing.T) {
	for _, spec := range []optim.Spec{
		{Name: "sgd", Rate: 0.1},
		{Name: "momentum", Rate: 0.05, Momentum: 0.9},
		{Name: "adagrad", Rate: 0.05},
		{Name: "adam", Rate: 0.01},
		{Name: "ftrl", Rate: 0.1, L1: 0.01},
	} {
		for name, newConfig := range map[string]func(t *testing.T) workflow.TrainConfig{
			"dense": trainConfig,
			"table": func(t *testing.T) workflow.TrainConfig { return tableConfig(t, model.Spec{Factors: 4}) },
		} {
			t.Run(spec.Name+", "+name, func(t *testing.T) {
				config, store := newConfig(t), memoryStore(t)
				config.Data.Schema.Edition = edition.Newest
				config.Optimizer, config.Order, config.Epochs = spec, "file", 2
				want, _ := trainInStore(t, "WHOLE/train", config, store, noFaults)
				config.Epochs = 1
				_, first := trainInStore(t, "FIRST/train", config, store, noFaults)
				// The second job has a different number of partitions, and loses a server.
				config.From, config.Again, config.Partitions = json.RawMessage(first), true, 5
				got, trained := trainInStore(t, "SECOND/train", config, store, func(g *gang) {
					seen := g.afterCheckpoint(1)
					g.begin(3, 2)
					<-seen
					if !g.hasFinished() {
						g.replaceServer(0)
					}
				})
				if got.Digest != want.Digest || got.Digest == "" {
					t.Errorf("two jobs have digest %s, but one job has %s", got.Digest, want.Digest)
				}
				var m model.Trained
				if err := json.Unmarshal([]byte(trained), &m); err != nil || fmt.Sprint(m.History.Updates) != want.Versions || len(m.History.Data) != 1 {
					t.Errorf("history %+v after %s versions, %v", m.History, want.Versions, err)
				}
			})
		}
	}
}

func TestWarmStartRejectsRepeatedData(t *testing.T) {
	config, store := trainConfig(t), memoryStore(t)
	config.Epochs = 1
	_, first := trainInStore(t, "FIRST/train", config, store, noFaults)
	config.From = json.RawMessage(first)
	synctest.Test(t, func(t *testing.T) {
		g := newGang(t, config)
		g.store = store
		tk := g.start("worker", 0, 1)
		if f := <-g.failure; !f.GetPermanent() || !strings.Contains(f.GetMessage(), "already trained on this data: data.csv") {
			t.Errorf("delivered %v", f)
		}
		if err := <-tk.result; err == nil {
			t.Error("the task ended without an error")
		}
	})
}

// The test compares daily warm starts with one job on all days.
func TestDailyWarmStartsMatchFullTraining(t *testing.T) {
	budget.FullOnly(t)
	const days, records = 5, 12_000
	describe := func(first, records int) dataloader.Dataset {
		path := filepath.Join(t.TempDir(), fmt.Sprintf("from-%d.csv", first))
		file, err := os.Create(path)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := (synth.Clicks{Records: records, Users: 200, Items: 100, Seed: 3, First: first}).WriteCSV(file); err != nil || file.Close() != nil {
			t.Fatal(err)
		}
		data, _, err := dataloader.Describe(t.Context(), worker.OpenFile, dataloader.Description{
			Edition: edition.Newest, Files: []dataloader.File{{Path: path}}, Label: "click", Categories: []string{"user", "item", "hour", "place"}, Holdout: 0.01,
		})
		if err != nil {
			t.Fatal(err)
		}
		return data
	}
	testSet, store := describe(days*records, 20_000), memoryStore(t)
	config := workflow.TrainConfig{
		Model: model.Spec{Factors: 8}, Optimizer: optim.Spec{Name: "adagrad", Rate: 0.2}, Replicas: 4, Partitions: 4, Batch: 64, Epochs: 2, CheckpointEvery: 1000,
	}
	train := func(name string, data dataloader.Dataset) (auc float64) {
		config.Data = data
		synctest.Test(t, func(t *testing.T) {
			g := newGang(t, config)
			g.name, g.store = name+"/train", store
			g.begin(2, 2)
			g.wait()
			config.From, auc = json.RawMessage(g.modelOutput), evaluateTrained(t, g, testSet)["auc"].(float64)
		})
		return auc
	}
	all := train("ALL", describe(0, days*records))
	config.From = nil
	var aucs []float64
	for day := range days {
		aucs = append(aucs, train(fmt.Sprint("DAY", day), describe(day*records, records)))
	}
	t.Logf("AUC with daily warm starts: %.4f; with one job: %.4f", aucs, all)
	if last := aucs[days-1]; !slices.IsSorted(aucs) || last < all-0.01 {
		t.Errorf("got AUCs %.4f with daily warm starts, want them to rise to about %.4f", aucs, all)
	}
}

// A warm start from an exported model must work after the checkpoints of its run are deleted.
func TestExportedModelsOutliveTheirCheckpoint(t *testing.T) {
	for name, newConfig := range map[string]func(t *testing.T) workflow.TrainConfig{
		"dense": trainConfig,
		"table": func(t *testing.T) workflow.TrainConfig { return tableConfig(t, model.Spec{Factors: 4}) },
	} {
		t.Run(name, func(t *testing.T) {
			config, store := newConfig(t), memoryStore(t)
			config.Data.Schema.Edition, config.Epochs = edition.Newest, 2
			config.Optimizer = optim.Spec{Name: "sgd", Rate: 0.1} // SGD has no state that the export could lack.
			_, trained := trainInStore(t, "FIRST/train", config, store, noFaults)
			var m model.Trained
			if err := json.Unmarshal([]byte(trained), &m); err != nil {
				t.Fatal(err)
			}
			settings, err := json.Marshal(workflow.ExportConfig{Model: m, Name: "kept"})
			if err != nil {
				t.Fatal(err)
			}
			outputs, err := worker.Export(t.Context(), worker.Step{Spec: &weirv1.TaskSpec{Operator: "export", Config: string(settings)}, Store: store, Logger: slog.New(slog.DiscardHandler)})
			if err != nil {
				t.Fatal(err)
			}
			exported, err := json.Marshal(outputs["model"])
			if err != nil {
				t.Fatal(err)
			}
			disabled := false
			config.Again, config.OptimizerState = true, &disabled
			config.From = json.RawMessage(trained)
			want, _ := trainInStore(t, "SECOND/train", config, store, noFaults)
			objects, err := store.List(t.Context(), "checkpoints/FIRST/")
			if err != nil || len(objects) == 0 {
				t.Fatal(objects, err)
			}
			for _, object := range objects {
				if err := store.Delete(t.Context(), object.Key); err != nil {
					t.Fatal(err)
				}
			}
			config.From = exported
			got, _ := trainInStore(t, "THIRD/train", config, store, noFaults)
			if got.Digest != want.Digest || got.Digest == "" {
				t.Errorf("got digest %s from the exported files, want %s as from the checkpoint", got.Digest, want.Digest)
			}
		})
	}
}
