package cluster_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/test/budget"
	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/state/runview"
	"github.com/weir-ml/weir/training/inspection"
)

func (f *forker) inspect(parent *weirv1.Run, step uint64, settings ...string) (in inspection.Inspection) {
	f.t.Helper()
	job := runview.Step(f.fork(parent, &weirv1.ForkRequest{At: step - 1, Inspect: true}, settings...), "train")
	var err error
	if job.Outputs[inspection.Output], err = cas.New(f.blobs).Resolve(f.t.Context(), job.Outputs[inspection.Output]); err == nil {
		err = runview.DecodeOutput(job, inspection.Output, &in)
	}
	if err != nil {
		f.t.Fatal(err)
	}
	return in
}

func (f *forker) series(run *weirv1.Run) inspection.Series {
	f.t.Helper()
	response, err := f.client.Control().ListPoints(f.t.Context(), &weirv1.ListPointsRequest{Run: run.Id, Step: "train"})
	if err != nil {
		f.t.Fatal(err)
	}
	series := make(inspection.Series)
	for _, point := range response.Points {
		series[point.Step] = point.Values
	}
	return series
}

func (f *forker) advice(run *weirv1.Run) (commands []string) {
	f.t.Helper()
	response, err := f.client.Control().ExplainRun(f.t.Context(), &weirv1.ExplainRunRequest{Run: run.Id})
	if err != nil {
		f.t.Fatal(err)
	}
	for _, advice := range response.GetAdvice() {
		commands = append(commands, advice.Command)
	}
	return commands
}

// newIdleForker returns a forker without a trunk.
func newIdleForker(t *testing.T) *forker {
	c := newCluster(t, 1)
	c.network.SetLatency(time.Millisecond)
	return &forker{cluster: c, nodes: []*launcher{c.startNode("n1"), c.startNode("n2")}, client: c.client(secret)}
}

func near(a, b float64) bool { return a-b < 1e-4*b && b-a < 1e-4*b } // The sums of float32 values have different orders.

func TestInspectionAgreesWithTheJob(t *testing.T) {
	t.Parallel()
	for name, spec := range map[string]string{
		"dense":      trunkSpec,
		"embeddings": edit.First(trunkSpec, "label: label}", "label: label, categories: [pixel_2_4, pixel_2_5]}"),
		"validation": withValidation,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newForker(t, spec)
				for _, step := range budget.Size([]uint64{21}, []uint64{1, 21, 25}) {
					in, sum := f.inspect(f.trunk, step), 0.0
					for _, r := range in.Records {
						sum += float64(*r.Loss)
					}
					if want := f.series(f.trunk)[step]["loss"]; !near(float64(*in.Loss), want) || !near(sum/float64(len(in.Records)), want) {
						t.Errorf("step %d: the loss is %s, and %d records have %v in total, want a mean of %v", step, in.Loss, len(in.Records), sum, want)
					}
					if in.Verdict != "No record stands out." || *in.Records[0].Loss < *in.Records[1].Loss ||
						*in.Tensors[0].GradientNorm < *in.Tensors[1].GradientNorm {
						t.Errorf("step %d: %+v", step, in)
					}
					if other := f.inspect(f.trunk, step, "workers", "3", "servers", "1"); !reflect.DeepEqual(other, in) {
						t.Errorf("step %d: the result depends on the processes", step)
					}
				}
			})
		})
	}
}

func TestInspectionDoesNothingElse(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newForker(t, trunkSpec)
		run := f.fork(f.trunk, &weirv1.ForkRequest{At: 15, Inspect: true})
		if job := runview.Step(run, "train"); len(run.Steps) != 2 || len(job.Outputs) != 1 || job.Checkpoint != nil || !run.Fork.Inspects {
			t.Error(describe(run))
		}
		if _, err := f.start(run, &weirv1.ForkRequest{At: 5}); err == nil || !strings.Contains(err.Error(), "specify run 1 instead") {
			t.Errorf("a fork of an inspection: %v", err)
		}
		if _, err := f.start(f.trunk, &weirv1.ForkRequest{Inspect: true, Publish: true}); err == nil {
			t.Error("an inspection may publish")
		}
	})
}

func TestInspectionSurvivesTheLossOfItsWorker(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newForker(t, trunkSpec)
		want := f.fork(f.trunk, &weirv1.ForkRequest{At: 15, Inspect: true})
		run, err := f.start(f.trunk, &weirv1.ForkRequest{At: 15, Inspect: true})
		if err != nil {
			t.Fatal(err)
		}
		killed := false
		run = f.watch(f.client, run.Id, func(update *weirv1.WatchRunResponse) {
			if !killed && len(update.Progress) > 0 && update.Progress[0].Version > 0 {
				killed = slices.ContainsFunc(f.nodes, func(node *launcher) bool { return node.kill(update.Run.Id + "/train/1/worker/0/") })
			}
		})
		if !killed || trained(run, inspection.Output) != trained(want, inspection.Output) {
			t.Error(describe(run))
		}
	})
}

const plantedSpec = `
apiVersion: weir/v1
kind: Workflow
name: planted
seed: %d
inputs:
  data: {type: file}
steps:
  split: {operator: split, with: {data: "${inputs.data}", label: y, predict: number, holdout: 0, normalize: none, categories: [shop]}}
  train:
    operator: train
    with: {data: "${steps.split.train}", optimizer: {name: adam, rate: 0.01}, epochs: 1, replicas: 2, batch: %d, checkpoint_every: 10}
`

// plant writes a table in which one record, counted from 0, has an extreme feature.
func plant(t *testing.T, random *rand.Rand, records, planted int, value string) map[string]string {
	t.Helper()
	table := []byte("a,b,shop,y\n")
	for i := range records {
		a, b := random.NormFloat64(), random.NormFloat64()
		text := strconv.FormatFloat(a, 'f', 2, 64)
		if i == planted {
			text = value
		}
		table = fmt.Appendf(table, "%s,%.2f,s%d,%.2f\n", text, b, i%7, a-b+random.NormFloat64())
	}
	path := filepath.Join(t.TempDir(), "planted.csv")
	if err := os.WriteFile(path, table, 0o600); err != nil {
		t.Fatal(err)
	}
	return map[string]string{"data": strconv.Quote(path)}
}

// stepWith returns the first training step of a run that has a record.
func stepWith(t *testing.T, run *weirv1.Run, plan dataloader.Plan, record int) uint64 {
	t.Helper()
	plan.Seed = run.Seed
	for step := range plan.Steps() {
		for replica := range plan.Replicas {
			if slices.Contains(plan.Draw(nil, step, replica), record) {
				return step + 1
			}
		}
	}
	t.Fatalf("no step has record %d", record)
	return 0
}

func TestPlantedRecordRanksFirst(t *testing.T) {
	t.Parallel()
	const records, batch = 100_000, 512
	for seed := range uint64(soak.Size(2, 20)) {
		synctest.Test(t, func(t *testing.T) {
			f, random := newIdleForker(t), rand.New(rand.NewPCG(seed, 0))
			planted, fails := random.IntN(records), seed%2 == 0
			inputs := plant(t, random, records, planted, map[bool]string{true: "1e30", false: "300"}[fails])
			run := f.watch(f.client, f.submit(f.client, fmt.Sprintf(plantedSpec, seed+1, batch), inputs).Id, nil)
			step := stepWith(t, run, dataloader.Plan{Records: records, Replicas: 2, Batch: batch, Epochs: 1}, planted)
			name := fmt.Sprintf("ecord %d (planted.csv:%d)", planted+1, planted+2)
			if at, _ := inspection.ParseFailure(run.Failure.GetMessage()); fails != (at == step && strings.Contains(run.Failure.GetMessage(), name)) {
				t.Errorf("seed %d: want r%s at step %d: %s", seed, name, step, describe(run))
			}
			if in := f.inspect(run, step); in.Records[0].Record != planted+1 || !strings.Contains(in.Verdict, name+" stands out") {
				t.Errorf("seed %d: want r%s at step %d, got %+v: %s", seed, name, step, in.Records[0], in.Verdict)
			}
		})
	}
}

func TestAdviceForAStepThatIsNotFinite(t *testing.T) {
	t.Parallel()
	batchNorm := edit.First(plantedSpec, "epochs: 1,", "epochs: 1, model: {factors: 2, layers: [{type: dense, units: 4}, {type: batch_norm}]},")
	for name, test := range map[string]struct {
		spec, value string
		batch       int
	}{
		"loss":     {plantedSpec, "1e30", 8},
		"gradient": {plantedSpec, "1e14", 8},
		"overlap": {edit.First(edit.First(plantedSpec, "categories: [shop]", "ignore: [shop]"), "epochs: 1,", "epochs: 1, model: {layers: "+
			"[{type: dense, units: 1024}, {type: dense, units: 1024}]},"), "1e30", 16},
		"a batch of one":      {edit.First(plantedSpec, "replicas: 2", "replicas: 1"), "1e30", 1},
		"batch normalization": {batchNorm, "1e30", 8},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f, inputs := newIdleForker(t), plant(t, rand.New(rand.NewPCG(1, 0)), 100, 36, test.value)
				run := f.watch(f.client, f.submit(f.client, fmt.Sprintf(test.spec, 1, test.batch), inputs).Id, nil)
				step, _ := inspection.ParseFailure(run.Failure.GetMessage())
				advice := f.advice(run)
				if want := fmt.Sprintf("weir run fork 1 --at %d --skip-records 37", step-1); advice[0] != want || strings.Contains(fmt.Sprint(advice), "rate") {
					t.Fatalf("the advice is %q, want %q: %s", advice, want, describe(run))
				}
				fork := f.fork(run, &weirv1.ForkRequest{At: step - 1, SkipRecords: []uint64{37}})
				if notes := trained(fork, "notes"); !strings.Contains(notes, "planted.csv:38") {
					t.Errorf("the fork's notes are %s", notes)
				}
			})
		})
	}
}

func TestDivergedJobBlamesNoRecord(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f, inputs := newIdleForker(t), plant(t, rand.New(rand.NewPCG(1, 0)), 4000, -1, "")
		for _, rate := range []string{"2", "3", "10", "1000"} {
			spec := fmt.Sprintf(edit.First(plantedSpec, "name: adam, rate: 0.01", "name: sgd, rate: "+rate), 1, 8)
			run := f.watch(f.client, f.submit(f.client, spec, inputs).Id, nil)
			if !strings.Contains(run.Failure.GetMessage(), inspection.NoRecordToBlame) || !strings.Contains(f.advice(run)[0], "learning_rate") {
				t.Errorf("rate %s: %s", rate, describe(run))
			}
		}
	})
}

func TestDivergeNamesThePlantedStepAndTensor(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		// The table has its own optimizer, so another rate changes only the dense tensors at first.
		spec := edit.First(trunkSpec, "label: label}", "label: label, categories: [pixel_2_4]}")
		f := newForker(t, edit.First(spec, "epochs: 3", "epochs: 3\n      table: {optimizer: {name: sgd, rate: 0.1}}"))
		var dense, all []string
		for _, tensor := range f.inspect(f.trunk, 1).Tensors {
			all = append(all, tensor.Name)
			if strings.HasSuffix(tensor.Name, "weight") || strings.HasSuffix(tensor.Name, "bias") {
				dense = append(dense, tensor.Name)
			}
		}
		slices.Sort(dense)
		slices.Sort(all)
		lowerRate := func(at uint64) *weirv1.Run {
			return f.fork(f.trunk, &weirv1.ForkRequest{At: at}, "optimizer.learning_rate", "0.01")
		}
		skipped := uint64(f.inspect(f.trunk, 27).Records[0].Record)
		for name, test := range map[string]struct {
			run     *weirv1.Run
			step    uint64
			tensors []string
		}{
			"rate":              {lowerRate(22), 23, dense},
			"rate of last step": {lowerRate(35), 36, dense},
			"record":            {f.fork(f.trunk, &weirv1.ForkRequest{At: 24, SkipRecords: []uint64{skipped}}), 27, all},
			"unchanged":         {f.fork(f.trunk, &weirv1.ForkRequest{At: 24}), 0, nil},
		} {
			d, err := inspection.Diverge([2]inspection.Series{f.series(f.trunk), f.series(test.run)}, 36, func(step uint64) ([2]inspection.Inspection, error) {
				return [2]inspection.Inspection{f.inspect(f.trunk, step), f.inspect(test.run, step)}, nil
			})
			if err != nil || *cmp.Or(d.Step, new(uint64)) != test.step || !slices.Equal(d.Tensors, test.tensors) || len(dense) == len(all) {
				t.Errorf("%s: got %+v, %v; want step %d and %q of %q", name, d, err, test.step, test.tensors, all)
			}
		}
	})
}
