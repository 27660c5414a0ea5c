package worker_test

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/training/shard"
	"github.com/weir-ml/weir/worker"
	"github.com/weir-ml/weir/workflow"
)

// tableConfig returns a small job with an embedding table. Many rows are rare, some are unused for a while, and the
// label depends on a pair of categories.
func tableConfig(t *testing.T, spec model.Spec) workflow.TrainConfig {
	t.Helper()
	var text strings.Builder
	text.WriteString("city,day,number,class\n")
	for i := range 240 {
		city, day := i*i%41, i*7%5
		fmt.Fprintf(&text, "c%d,%d,%d,%s\n", city, day, i%9, []string{"no", "yes"}[(city+day)%2])
	}
	path := filepath.Join(t.TempDir(), "data.csv")
	if err := os.WriteFile(path, []byte(text.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	data, _, err := dataloader.Describe(t.Context(), worker.OpenFile, dataloader.Description{
		Files: []dataloader.File{{Path: path}}, Label: "class", Categories: []string{"city", "day", "city * day"}, Holdout: 0.2, Seed: 1,
	})
	if err != nil {
		t.Fatal(err)
	}
	return workflow.TrainConfig{
		Data: data, Model: spec, Optimizer: optim.Spec{Name: "adagrad", Rate: 0.1},
		Replicas: 4, Partitions: 6, Batch: 7, Epochs: 6, CheckpointEvery: 7, VerifyVersions: true,
	}
}

// The test trains with one worker and server, with several, and with failures.
func TestTablesAreDeterministicUnderFaults(t *testing.T) {
	deep := model.Spec{Factors: 4, Layers: []model.Layer{{Type: "dense", Units: 5}}}
	for name, test := range map[string]struct {
		spec  model.Spec
		table shard.TableSpec
		// program selects fakeProgram, which receives the rows as embeddings.
		program bool
	}{
		"logistic regression":      {},
		"deep factorization":       {spec: deep},
		"ranking":                  {spec: model.Spec{Factors: 2, Loss: "ranking", Group: "day"}},
		"separate row optimizer":   {deep, shard.TableSpec{Optimizer: optim.Spec{Name: "rowwise_adagrad", Rate: 0.05}}, false},
		"row admission and expiry": {deep, shard.TableSpec{AdmitAfter: 5, ExpireAfter: 3, Precision: "bf16", Memory: 1 << 20}, false},
		"rows on disk":             {deep, shard.TableSpec{Disk: true, Memory: 4 << 20}, false},
		"embeddings of a program":  {deep, shard.TableSpec{AdmitAfter: 2, ExpireAfter: 8, Precision: "bf16", Disk: true, Memory: 4 << 20}, true},
	} {
		t.Run(name, func(t *testing.T) {
			train := func(workers, servers int, injectFaults func(g *gang)) (r result) {
				synctest.Test(t, func(t *testing.T) {
					config := tableConfig(t, test.spec)
					config.Table = test.table
					if test.program {
						asProgram(t, &config, nil)
					}
					g := newGang(t, config)
					seen := g.afterCheckpoint(14)
					g.begin(workers, servers)
					if injectFaults != nil {
						<-seen
						injectFaults(g)
					}
					r = g.wait()
				})
				return r
			}
			want := train(1, 1, nil)
			if want.Digest == "" || want.Chains[5] == "" {
				t.Fatalf("no digest: %+v", want)
			}
			for scenario, got := range map[string]result{
				"2 workers, 2 servers": train(2, 2, nil),
				"3 workers, 1 server":  train(3, 1, nil),
				"4 workers, 3 servers": train(4, 3, nil),
				"a lost worker":        train(2, 2, func(g *gang) { g.replaceWorker(0) }),
				"a lost server":        train(2, 2, func(g *gang) { g.replaceServer(1) }),
				"fewer workers":        train(3, 2, func(g *gang) { g.reassign(1) }),
			} {
				if got != want {
					t.Errorf("%s: got %+v, want %+v", scenario, got, want)
				}
			}
		})
	}
}

func TestFullTableFailsTheStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		config := tableConfig(t, model.Spec{})
		config.Table.Memory = 1000
		g := newGang(t, config)
		g.begin(2, 2)
		if f := <-g.failure; !f.GetPermanent() || !strings.Contains(f.GetMessage(), "raise table.memory") {
			t.Errorf("delivered %v, want a permanent failure that names the setting", f)
		}
		for _, tk := range g.tasks() {
			tk.cancel()
			<-tk.result
		}
	})
}

// The batch size is large enough for one worker to use several CPUs.
func TestTablesAreIndependentOfCPUCount(t *testing.T) {
	var results []result
	for _, workers := range []int{1, 4} {
		synctest.Test(t, func(t *testing.T) {
			config := tableConfig(t, model.Spec{Factors: 4})
			config.Batch = 2000
			g := newGang(t, config)
			g.begin(workers, 2)
			results = append(results, g.wait())
		})
	}
	if results[0].Digest == "" || results[0] != results[1] {
		t.Errorf("one worker: %+v; four workers: %+v", results[0], results[1])
	}
}

// The test trains a factorization machine, which can learn an interaction of two categories, then evaluates and exports
// it.
func TestTablesAreScoredAndExported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		config := tableConfig(t, model.Spec{Factors: 4})
		config.Epochs = 40
		g := newGang(t, config)
		g.begin(2, 2)
		trained := model.Trained{Digest: strings.Trim(g.wait().Digest, `"`), Checkpoint: g.manifest, Spec: config.Model, Schema: config.Data.Schema}
		step := func(settings any) worker.Step {
			encoded, err := json.Marshal(settings)
			if err != nil {
				t.Fatal(err)
			}
			return worker.Step{Spec: &weirv1.TaskSpec{Config: string(encoded)}, Store: g.store, Logger: slog.New(slog.DiscardHandler)}
		}
		scores, err := worker.Evaluate(t.Context(), step(workflow.EvaluateConfig{Data: config.Data, Model: trained}))
		if err != nil {
			t.Fatal(err)
		}
		if accuracy := scores["accuracy"].(float64); accuracy < 0.9 {
			t.Errorf("got training accuracy %v, want at least 0.9", accuracy)
		}
		outputs, err := worker.Export(t.Context(), step(workflow.ExportConfig{Model: trained, Name: "pairs"}))
		if err != nil {
			t.Fatal(err)
		}
		prefix := outputs["model"].(model.Exported).Prefix
		description, err := g.store.Get(t.Context(), path.Join(prefix, model.DescriptionFile), model.MaxDescriptionBytes)
		if err != nil {
			t.Fatal(err)
		}
		weights, err := g.store.Get(t.Context(), path.Join(prefix, model.WeightsFile), model.MaxWeightsBytes)
		if err != nil {
			t.Fatal(err)
		}
		bundle, _, err := model.UnmarshalBundle(description, weights)
		if err != nil {
			t.Fatal(err)
		}
		if bundle.Digest != trained.Digest || bundle.Rows == nil {
			t.Errorf("exported digest %s, trained %s", bundle.Digest, trained.Digest)
		}
	})
}
