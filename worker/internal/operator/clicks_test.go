package operator_test

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"runtime/pprof"
	"slices"
	"strconv"
	"syscall"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/cache"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/test/budget"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/sparse"
	"github.com/weir-ml/weir/worker/internal/operator"
	"github.com/weir-ml/weir/workflow"
)

// The logs have the columns and cardinalities of 'weir bench clicks', but random labels.
const numClickCounts = 13

var (
	clickCardinalities = []float64{
		25e6, 40e3, 17e3, 7e3, 20e3, 3, 7e3, 1500, 60, 15e6, 300e3, 400e3, 10, 2e3, 12e3, 150, 4, 1e3, 14, 30e6, 4e6, 20e6, 600e3, 13e3, 100, 36,
	}
	deepFM = model.Spec{Factors: 16, Layers: []model.Layer{{Type: "dense", Units: 64}, {Type: "dense", Units: 32}}}
)

// writeClicks writes a log, and returns its path.
func writeClicks(t testing.TB, seed uint64, records int) string {
	t.Helper()
	r := rand.New(rand.NewPCG(seed, 1))
	longTail := func(n float64) uint64 { return uint64(math.Exp(r.Float64() * math.Log(n+1))) }
	var text []byte
	for range records {
		text = strconv.AppendInt(text, int64(r.IntN(4)/3), 10)
		for column := range numClickCounts + len(clickCardinalities) {
			text = append(text, '\t')
			switch {
			case column%3 == 0 && r.IntN(100) < 5+column:
			case column < numClickCounts:
				text = strconv.AppendUint(text, longTail(float64(int(16)<<column))-1, 10)
			default:
				text = strconv.AppendUint(text, uint64(uint32(longTail(clickCardinalities[column-numClickCounts])*0x9e3779b1)|1<<31), 16)
			}
		}
		text = append(text, '\n')
	}
	path := filepath.Join(t.TempDir(), fmt.Sprint("day_", seed, ".tsv"))
	if err := os.WriteFile(path, text, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// withClickColumns returns a split that reads the logs of writeClicks.
func withClickColumns(config workflow.SplitConfig) workflow.SplitConfig {
	config.Label, config.Header = "click", []string{"click"}
	for i := range numClickCounts + len(clickCardinalities) {
		name := fmt.Sprint("C", i)
		config.Header = append(config.Header, name)
		if i < numClickCounts {
			name = "log(" + name + ")"
		}
		config.Categories = append(config.Categories, name)
	}
	return config
}

// clicks is a split of a training day and a test day.
type clicks struct {
	store       blob.Store
	train, test dataloader.Dataset
	keys        []uint64 // of train
	version     uint64   // of the last model
}

// newClicks splits two logs. adjust may change the settings.
func newClicks(t testing.TB, records int, adjust func(*workflow.SplitConfig)) *clicks {
	t.Helper()
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { store.Close() })
	config := withClickColumns(workflow.SplitConfig{Data: writeClicks(t, 1, records), Test: writeClicks(t, 2, records)})
	adjust(&config)
	c := &clicks{store: store}
	step := c.step(t, config)
	split, err := operator.Split(t.Context(), step)
	if err != nil {
		t.Fatal(err)
	}
	c.train, c.test = split["train"].(dataloader.Dataset), split["test"].(dataloader.Dataset)
	table, err := dataloader.Open(t.Context(), openFile, c.train.WithBlocks(step.Blocks))
	if err != nil {
		t.Fatal(err)
	}
	c.keys = table.Keys()
	return c
}

// step returns a step of the newest edition that uses blocks.
func (c *clicks) step(t testing.TB, config any) operator.Step {
	step := newStep(t, c.store, config)
	step.Spec.Edition = uint32(edition.Newest)
	step.Blocks = &dataloader.BlockCache{Store: cache.BlocksIn(c.store, "decoded/", slog.Default()), Threads: 2}
	return step
}

// model returns a model with random rows for the keys of the training day, and with unused ones up to minRows.
func (c *clicks) model(t testing.TB, spec model.Spec, minRows int) model.Trained {
	t.Helper()
	c.version++
	trained := model.Trained{Version: c.version, Spec: spec, Schema: c.train.Schema, TrainingData: operator.TrainingData(c.train)}
	m, err := model.New(spec, trained.Schema)
	if err != nil {
		t.Fatal(err)
	}
	r, rows := rand.New(rand.NewPCG(c.version, 2)), sparse.Rows{Keys: slices.Clone(c.keys), Width: m.Tables()[0].Dimension}
	for len(rows.Keys) < minRows {
		rows.Keys = append(rows.Keys, r.Uint64())
	}
	n := len(rows.Keys)
	r.Shuffle(n, func(i, j int) { rows.Keys[i], rows.Keys[j] = rows.Keys[j], rows.Keys[i] })
	rows.Counts, rows.Used, rows.Values = make([]uint64, n), make([]uint64, n), make([]float32, n*rows.Width)
	for i := range rows.Values {
		rows.Values[i] = (r.Float32() - 0.5) / 8
	}
	parameters := make([]float32, m.NumParameters())
	m.Initialize(parameters, 0, c.version)
	return commitWeights(t, c.store, m, trained, parameters, rows)
}

// predicting returns the settings that score the last file of the split.
func (c *clicks) predicting(trained model.Trained) workflow.PredictConfig {
	return workflow.PredictConfig{Model: trained, Data: c.test.Files[len(c.test.Files)-1].Path, To: "scores.csv", Columns: []string{"click"}}
}

func TestScoresDependNeitherOnBlocksNorOnThreads(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	for name, test := range map[string]struct {
		adjust func(*workflow.SplitConfig)
		spec   model.Spec
		// minRows makes the table streamed.
		minRows    int
		importance bool
	}{
		"a test day":       {adjust: func(*workflow.SplitConfig) {}, spec: deepFM},
		"a streamed table": {adjust: func(*workflow.SplitConfig) {}, spec: model.Spec{Factors: 255}, minRows: 66_000},
		"a holdout with groups and lists": {importance: true, adjust: func(c *workflow.SplitConfig) {
			c.Test, c.Holdout, c.Group = "", 0.6, "C20"
			c.Categories, c.Ignore = []string{"each(C15)", "C14"}, slices.Concat(c.Header[1:2], c.Header[3:15], c.Header[17:21], c.Header[22:])
		}},
		"a weighted regression": {adjust: func(c *workflow.SplitConfig) {
			c.Label, c.Predict, c.Weight, c.Categories, c.Ignore = "C1", "number", "C2", c.Categories[3:], []string{"click", "C0"}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			if test.minRows > 0 {
				budget.FullOnly(t)
			}
			c := newClicks(t, 5000, test.adjust)
			trained, baseline := c.model(t, test.spec, test.minRows), c.model(t, model.Spec{}, 0)
			score := func(threads int, usesBlocks bool) (all []map[string]any) {
				runtime.GOMAXPROCS(threads)
				run := func(operate func(context.Context, operator.Step) (map[string]any, error), config any) {
					step := c.step(t, config)
					if usesBlocks {
						step.Spec.Resources = &weirv1.Resources{MemoryBytes: 1} // OpenTable refuses to load the records.
					} else {
						step.Blocks = nil
					}
					outputs, err := operate(t.Context(), step)
					if err != nil {
						t.Fatalf("%d threads, blocks %t: %v", threads, usesBlocks, err)
					}
					all = append(all, outputs)
				}
				run(operator.Evaluate, workflow.EvaluateConfig{Model: trained, Data: c.test, Importance: &test.importance, Slices: []string{"C18"}})
				run(operator.Compare, workflow.CompareConfig{Model: trained, Against: &baseline, Data: c.test, Confidence: 0.95})
				return all
			}
			want := score(1, false)
			for _, threads := range []int{1, 5} {
				if got := score(threads, true); !reflect.DeepEqual(got, want) {
					t.Errorf("%d threads: got %v, want %v", threads, got, want)
				}
			}
			if test.minRows == 0 {
				return
			}
			predicted, err := operator.Predict(t.Context(), c.step(t, c.predicting(trained)))
			if err != nil || predicted["unknown_share"] != want[0]["unknown_share"] {
				t.Errorf("predict: got %v (%v), want the unknown share %v", predicted, err, want[0]["unknown_share"])
			}
		})
	}
}

func cpuTime(t testing.TB) time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		t.Fatal(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// BenchmarkScoring scores a test day that is as large as the training day. A profile has the label "step", which excludes the setup.
func BenchmarkScoring(b *testing.B) {
	const records, streamedRows = 200_000, 1_200_000
	c := newClicks(b, records, func(*workflow.SplitConfig) {})
	for _, kind := range []struct {
		name    string
		spec    model.Spec
		minRows int
	}{
		{"logistic/loaded", model.Spec{}, 0},
		{"logistic/streamed", model.Spec{}, streamedRows},
		{"deepfm/loaded", deepFM, 0},
		{"deepfm/streamed", deepFM, streamedRows},
	} {
		b.Run(kind.name, func(b *testing.B) {
			trained := c.model(b, kind.spec, kind.minRows)
			run := func(name string, operate func(context.Context, operator.Step) (map[string]any, error), config any) {
				b.Run(name, func(b *testing.B) {
					start := cpuTime(b)
					for b.Loop() {
						pprof.Do(b.Context(), pprof.Labels("step", kind.name+"/"+name), func(ctx context.Context) {
							outputs, err := operate(ctx, c.step(b, config))
							if err != nil {
								b.Fatal(err)
							}
							b.Log(outputs["report"], outputs["table"], outputs["low"])
						})
					}
					b.ReportMetric(float64((cpuTime(b)-start).Nanoseconds())/float64(b.N*records), "cpu-ns/record")
				})
			}
			run("evaluate", operator.Evaluate, workflow.EvaluateConfig{Model: trained, Data: c.test, Importance: new(false)})
			run("importance", operator.Evaluate, workflow.EvaluateConfig{Model: trained, Data: c.test})
			run("compare", operator.Compare, workflow.CompareConfig{Model: trained, Against: &trained, Data: c.test, Confidence: 0.95})
			run("predict", operator.Predict, c.predicting(trained))
		})
	}
}
