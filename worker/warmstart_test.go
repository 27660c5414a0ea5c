package worker_test

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/test/budget"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/training/shard"
	"github.com/weir-ml/weir/worker"
	"github.com/weir-ml/weir/workflow"
)

func fileWith(t *testing.T, name, content string) dataloader.File {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return dataloader.File{Path: path}
}

// clickFiles writes files in which ads come and go: some are rare, and some return after a long time.
func clickFiles(t *testing.T, random *rand.Rand, files, records int) (result []dataloader.File) {
	t.Helper()
	directory := t.TempDir()
	for file := range files {
		text := "ad,price,click\n"
		for i := range records {
			ad := (file*records+i)/8 + random.IntN(12)
			if random.IntN(8) == 0 {
				ad = random.IntN(20)
			}
			text += fmt.Sprintf("a%d,%.3f,%d\n", ad, random.Float64(), (ad+random.IntN(4)/3)%2)
		}
		result = append(result, dataloader.File{Path: filepath.Join(directory, fmt.Sprintf("%d.csv", file))})
		if err := os.WriteFile(result[file].Path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return result
}

// splitClicks returns the training set of files from clickFiles. By default nothing is held out.
func splitClicks(t *testing.T, files []dataloader.File, changes ...func(*dataloader.Description)) dataloader.Dataset {
	t.Helper()
	d := dataloader.Description{Edition: edition.Newest, Files: files, Label: "click", Categories: []string{"ad"}}
	for _, mutate := range changes {
		mutate(&d)
	}
	data, _, err := dataloader.Describe(t.Context(), worker.OpenFile, d)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

func clicksConfig() workflow.TrainConfig {
	return workflow.TrainConfig{
		Model: model.Spec{Factors: 2}, Optimizer: optim.Spec{Name: "adagrad", Rate: 0.1},
		Replicas: 2, Partitions: 2, Batch: 4, Epochs: 1, Order: "file", CheckpointEvery: 1000,
	}
}

// chain runs a sequence of jobs, each a warm start from the previous one.
type chain struct {
	t     *testing.T
	store blob.Store
	jobs  int
	from  json.RawMessage
	last  model.Trained
}

func newChain(t *testing.T) *chain { return &chain{t: t, store: memoryStore(t)} }

func (c *chain) train(config workflow.TrainConfig, data dataloader.Dataset) result {
	c.t.Helper()
	c.jobs++
	config.Data, config.From = data, c.from
	r, trained := trainInStore(c.t, fmt.Sprintf("JOB%d/train", c.jobs), config, c.store, func(g *gang) { g.begin(1, 1) })
	c.from, c.last = json.RawMessage(trained), model.Trained{}
	if err := json.Unmarshal(c.from, &c.last); err != nil {
		c.t.Fatal(err)
	}
	return r
}

// export makes the next job start from the exported model.
func (c *chain) export() {
	c.t.Helper()
	outputs, err := worker.Export(c.t.Context(), stepOf(c.t, c.store, workflow.ExportConfig{Model: c.last, Name: "clicks"}))
	if err == nil {
		c.from, err = json.Marshal(outputs["model"])
	}
	if err != nil {
		c.t.Fatal(err)
	}
}

// failure returns the message with which the first worker of the next job fails.
func (c *chain) failure(config workflow.TrainConfig, data dataloader.Dataset) (message string) {
	c.t.Helper()
	config.Data, config.From = data, c.from
	synctest.Test(c.t, func(t *testing.T) {
		g := newGang(t, config)
		g.store = c.store
		g.begin(1, 1)
		select {
		case failure := <-g.failure:
			message = failure.GetMessage()
			if !failure.GetPermanent() {
				t.Errorf("the failure is not permanent: %s", message)
			}
		case <-g.outputs:
		}
		for _, tk := range g.tasks() {
			tk.kill()
		}
	})
	return message
}

func stepOf(t *testing.T, store blob.Store, config any) worker.Step {
	t.Helper()
	settings, err := json.Marshal(config)
	if err != nil {
		t.Fatal(err)
	}
	spec := &weirv1.TaskSpec{Config: string(settings), Edition: uint32(edition.Newest)}
	return worker.Step{Spec: spec, Store: store, Logger: slog.New(slog.DiscardHandler)}
}

func wantText(t *testing.T, got string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(got, part) {
			t.Errorf("got %q, want it to contain %q", got, part)
		}
	}
}

func oneOf[T any](random *rand.Rand, values ...T) T { return values[random.IntN(len(values))] }

func randomSettings(random *rand.Rand) workflow.TrainConfig {
	schedule := func() optim.Schedule {
		return oneOf(random, optim.Schedule{}, optim.Schedule{WarmUp: 15}, optim.Schedule{Name: "inverse_sqrt", WarmUp: 3},
			optim.Schedule{Name: "step", Steps: 7, Factor: 0.5}, optim.Schedule{Name: "cosine", Steps: 100})
	}
	config := clicksConfig()
	config.Optimizer = optim.Spec{Name: oneOf(random, "sgd", "momentum", "adagrad", "adam"), Rate: 0.05, Schedule: schedule()}
	config.Table = shard.TableSpec{
		AdmitAfter: oneOf(random, 0, 2, 5), ExpireAfter: oneOf(random, 0, 3, 9, 17), Precision: oneOf(random, "fp32", "fp16", "bf16"),
		Optimizer: oneOf(random, optim.Spec{}, optim.Spec{Name: "ftrl", Rate: 0.1, L1: 0.01},
			optim.Spec{Name: "rowwise_adagrad", Rate: 0.1, Schedule: schedule()}),
		Memory: oneOf[int64](random, 0, 16<<20),
	}
	config.Table.Disk = config.Table.Memory > 0 && random.IntN(2) == 0
	config.Model = oneOf(random, model.Spec{}, model.Spec{Factors: 3}, model.Spec{Factors: 17},
		model.Spec{Factors: 2, Layers: []model.Layer{{Type: "dense", Units: 4, Activation: "tanh"}, {Type: "dropout", Rate: 0.3}}})
	return config
}

// Jobs that are chained by from have the same digest as one job over the same steps. The chain reads daily files, a
// growing directory or shuffled epochs, and changes the number of partitions between jobs.
func TestChainedJobsEqualOneJob(t *testing.T) {
	seeds := soak.Size(budget.Size[uint64](9, 45), 1500)
	for seed := range seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			config, jobs := randomSettings(random), 2+random.IntN(3)
			files := clickFiles(t, random, jobs, 8*(5+random.IntN(9)))
			first := splitClicks(t, files[:1])
			singleJob, all := config, splitClicks(t, files)
			all.Schema = first.Schema // The first job of a chain fixes the normalization.
			dataOf := func(job int) dataloader.Dataset { return splitClicks(t, files[job:job+1]) }
			switch seed % 3 {
			case 1:
				dataOf = func(job int) dataloader.Dataset { return splitClicks(t, files[:job+1]) }
			case 2:
				config.Order, config.Again, singleJob.Order, singleJob.Epochs, all = "shuffled", true, "shuffled", jobs, first
				dataOf = func(int) dataloader.Dataset { return first }
			}
			want := newChain(t).train(singleJob, all)
			var got result
			c := newChain(t)
			for job := range jobs {
				config.Partitions = 1 + random.IntN(4)
				got = c.train(config, dataOf(job))
				if random.IntN(2) == 0 {
					c.export()
				}
			}
			if got.Digest != want.Digest || fmt.Sprint(c.last.History.Steps) != want.Versions {
				t.Errorf("the chain has digest %s after %d steps, one job %s after %s\n%+v",
					got.Digest, c.last.History.Steps, want.Digest, want.Versions, config)
			}
		})
	}
}

// Row counts and ages belong to the table, so they survive a reset of the optimizer.
func TestTableStateOutlivesTheOptimizer(t *testing.T) {
	config, files := clicksConfig(), clickFiles(t, rand.New(rand.NewPCG(1, 0)), 3, 64)
	config.Optimizer, config.OptimizerState = optim.Spec{Name: "sgd", Rate: 0.1}, new(bool)
	config.Table = shard.TableSpec{AdmitAfter: 4, ExpireAfter: 6}
	both := splitClicks(t, files[:2])
	both.Schema = splitClicks(t, files[:1]).Schema
	want := newChain(t).train(config, both)
	c := newChain(t)
	c.train(config, splitClicks(t, files[:1]))
	c.export()
	if got := c.train(config, splitClicks(t, files[1:2])); got.Digest != want.Digest {
		t.Errorf("the chain has digest %s, one job %s", got.Digest, want.Digest)
	}
	c.export()
	if err := blob.DeleteAll(t.Context(), c.store, "checkpoints/"); err != nil {
		t.Fatal(err)
	}
	wantText(t, c.train(config, splitClicks(t, files[2:])).Notes, "the counters for 'admit_after' and 'expire_after' restart")
}

func TestGrownDirectoryIsReadOnce(t *testing.T) {
	for _, holdOut := range []string{"random", "last"} {
		t.Run(holdOut, func(t *testing.T) {
			files, config, c := clickFiles(t, rand.New(rand.NewPCG(2, 0)), 73, 10), clicksConfig(), newChain(t)
			config.Replicas, config.Batch = 1, 1 // so that steps count records
			config.Optimizer.Schedule.Name = "cosine"
			split := func(d *dataloader.Description) { d.Holdout, d.HoldOut = 0.25, holdOut }
			c.train(config, splitClicks(t, files[:70], split))
			data := splitClicks(t, files[:71], split)
			wantText(t, c.train(config, data).Notes, "of the 71 files (0.csv, 1.csv")
			wantText(t, c.failure(config, data), "already trained on this data: 0.csv")

			data = splitClicks(t, files, split)
			if err := os.Remove(files[0].Path); err != nil { // The job must not open it.
				t.Fatal(err)
			}
			steps := c.train(config, data).Versions
			if history := c.last.History; history.Steps != uint64(data.Records) || !strings.Contains(history.Schedule, `"steps":`+steps+"}") {
				t.Errorf("%d steps for %d records; the last %s have the schedule %s", history.Steps, data.Records, steps, history.Schedule)
			}
		})
	}
}

func TestChangedScheduleRestarts(t *testing.T) {
	files, config, c := clickFiles(t, rand.New(rand.NewPCG(3, 0)), 4, 40), clicksConfig(), newChain(t)
	for job, test := range []struct{ cosine, want int }{{12, 5}, {12, 10}, {12, 5}, {30, 5}} { // The third would pass the end.
		config.Optimizer.Schedule = optim.Schedule{Name: "cosine", Steps: test.cosine}
		notes := c.train(config, splitClicks(t, files[job:job+1])).Notes
		if got := c.last.History.ScheduleSteps; got != uint64(test.want) || strings.Contains(notes, "schedule continues") != (got > 5) {
			t.Errorf("job %d ends at step %d of the schedule, want %d; notes: %s", job, got, test.want, notes)
		}
	}
}

func TestLabelWithOneValue(t *testing.T) {
	noClicks := []dataloader.File{fileWith(t, "quiet.csv", "ad,price,click\na1,1,0\na2,2,0\n")}
	for name, split := range map[string]func(*dataloader.Description){
		"classes given": func(d *dataloader.Description) { d.Classes = []string{"0", "1"} },
		"classes found": func(*dataloader.Description) {},
		"threshold":     func(d *dataloader.Description) { half := float32(0.5); d.Threshold = &half },
		"number":        func(d *dataloader.Description) { d.Predict = "number" },
	} {
		t.Run(name, func(t *testing.T) {
			c := newChain(t)
			before := c.train(clicksConfig(), splitClicks(t, clickFiles(t, rand.New(rand.NewPCG(4, 0)), 1, 40), split))
			classes := c.last.Schema.Classes
			if after := c.train(clicksConfig(), splitClicks(t, noClicks, split)); after.Digest == before.Digest || !slices.Equal(c.last.Schema.Classes, classes) {
				t.Errorf("digest %s after %s, classes %q after %q", after.Digest, before.Digest, c.last.Schema.Classes, classes)
			}
		})
	}
	wantText(t, newChain(t).failure(clicksConfig(), splitClicks(t, noClicks)), `column "click"`, "nothing to learn")
}

// A chain that began under edition 2 continues after an upgrade.
func TestChainContinuesAcrossEditions(t *testing.T) {
	files, config, c := clickFiles(t, rand.New(rand.NewPCG(5, 0)), 73, 8), clicksConfig(), newChain(t)
	config.Table, config.Optimizer.Schedule = shard.TableSpec{AdmitAfter: 3, ExpireAfter: 9}, optim.Schedule{WarmUp: 1}
	second := func(d *dataloader.Description) { d.Edition, d.Holdout = 2, 1e-9; d.Test = files[72:] }
	first := splitClicks(t, files[:70], second)
	c.train(config, first)
	if scenario := c.last.History; len(scenario.Data) != 1 || scenario.Steps != 0 {
		t.Fatalf("edition 2 writes the history %+v", scenario)
	}
	c.export()
	wantText(t, c.train(config, splitClicks(t, files[:71])).Notes, "uses edition 2", "already trained on 70 of the 71 files")
	got := c.train(config, splitClicks(t, files[:72]))

	all := splitClicks(t, files[:72])
	all.Schema = first.Schema
	if want := newChain(t).train(config, all); got.Digest != want.Digest {
		t.Errorf("the chain has digest %s, one job of edition 2 has %s", got.Digest, want.Digest)
	}
	if c.last.Schema.Edition != edition.Newest || !c.last.History.RestartsSchedule || strings.Contains(got.Notes, "schedule") {
		t.Errorf("edition %d, history %+v, notes %s", c.last.Schema.Edition, c.last.History, got.Notes)
	}
	wantText(t, c.failure(config, splitClicks(t, clickFiles(t, rand.New(rand.NewPCG(6, 0)), 1, 8), second)), "upgrade all nodes")
}

func TestEveryEditionAfterTheFirstWarmStartsTheNewest(t *testing.T) {
	files, config := clickFiles(t, rand.New(rand.NewPCG(5, 0)), 2, 80), clicksConfig()
	for e := edition.First + 1; e < edition.Newest; e++ {
		c := newChain(t)
		c.train(config, splitClicks(t, files[:1], func(d *dataloader.Description) { d.Edition, d.Holdout, d.Test = e, 1e-9, files[1:] }))
		c.export()
		wantText(t, c.train(config, splitClicks(t, files)).Notes, "already trained on 1 of the 2 files")
	}
}

func TestInputsOfAProgramAreMatchedByName(t *testing.T) {
	day := func(columns ...string) dataloader.Dataset {
		text := strings.Join(columns, ",") + ",click\n"
		for i := range 40 {
			for _, column := range columns {
				text += fmt.Sprint(i*int(column[0])%11, ",")
			}
			text += fmt.Sprintln(i % 2)
		}
		return splitClicks(t, []dataloader.File{fileWith(t, "day.csv", text)}, func(d *dataloader.Description) { d.Categories = nil })
	}
	config := clicksConfig()
	config.Model, config.Data, config.Again = model.Spec{}, day("a", "b", "c"), true
	asProgram(t, &config, nil)
	c := newChain(t)
	c.train(config, config.Data)
	from := c.from
	wantText(t, c.failure(config, day("b", "c", "d")), "the earlier model has: a (new columns: d)")
	want := c.train(config, day("a", "b", "c"))
	c.from = from
	if got := c.train(config, day("c", "a", "b")); got.Digest != want.Digest {
		t.Errorf("reordered columns give %s, want %s", got.Digest, want.Digest)
	}
}

func TestExceptionInAProgramWithEmbeddingsIsReported(t *testing.T) {
	config := clicksConfig()
	config.Data = splitClicks(t, clickFiles(t, rand.New(rand.NewPCG(6, 0)), 1, 40))
	asProgram(t, &config, func(a *programArguments) { a.Raises = true })
	wantText(t, newChain(t).failure(config, config.Data), "a mistake in forward")
}

func TestTrainWarnsOfSkippedStepsAndUnusedGPUs(t *testing.T) {
	file := fileWith(t, "extreme.csv", "ad,price,click\na,1,0\nb,3e38,1\nc,1,1\n")
	config := clicksConfig()
	config.Data = splitClicks(t, []dataloader.File{file}, func(d *dataloader.Description) { d.Normalize = "none" })
	config.Replicas, config.Batch, config.NonFinite = 1, 1, "skip"
	got, _ := trainInStore(t, trainingName, config, memoryStore(t), func(g *gang) {
		g.spec.Resources = &weirv1.Resources{Gpus: 1}
		g.begin(1, 1)
	})
	wantText(t, got.Notes, "1 of 3 training steps were skipped", "the GPUs are reserved but unused")
}

// Chains of edition 2 restart their counts, streams and schedules. The digest is from before edition 3.
func TestChainOfEditionTwoKeepsItsDigest(t *testing.T) {
	const wantDigest = "c9d5dde9731b32558130bdda20fc823b7233e9f1d78f22bb5d2dff38b669494f"
	files, config, c := clickFiles(t, rand.New(rand.NewPCG(7, 0)), 2, 80), clicksConfig(), newChain(t)
	config.Table = shard.TableSpec{AdmitAfter: 3, ExpireAfter: 4, Precision: "fp16"}
	config.Model.Layers = []model.Layer{{Type: "dense", Units: 4}, {Type: "dropout", Rate: 0.3}}
	config.Order, config.Optimizer.Schedule.WarmUp = "shuffled", 5
	for day := range files {
		c.train(config, splitClicks(t, files[day:day+1], func(d *dataloader.Description) { d.Edition, d.Holdout = 2, 0.1 }))
	}
	if c.last.Digest != wantDigest {
		t.Errorf("digest %s, want %s", c.last.Digest, wantDigest)
	}
}
