package worker_test

import (
	"bytes"
	"encoding/csv"
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/test/budget"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/training/shard"
	"github.com/weir-ml/weir/worker"
	"github.com/weir-ml/weir/workflow"
)

const (
	// tinyRate is a learning rate at which no optimizer changes a prediction measurably.
	tinyRate = 1e-12
	// sameWithin is the difference up to which two predictions count as equal.
	sameWithin = 1e-5
	// release13 is the edition of release 1.3.0.
	release13 edition.Edition = 8
)

// At a learning rate near 0, a warm start predicts what its base model predicts, whatever settings, columns or tables it changes.
// It is refused only if release 1.3.0 refuses it too. The changes exclude the exceptions of E10.
func TestWarmStartBeginsAsItsParent(t *testing.T) {
	seeds, refused := soak.Size(budget.Size[uint64](30, 100), 1000), uint64(0)
	for seed := range seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 1))
			parent := randomParent(random)
			child := parent.changed(random)
			c, probe := newChain(t), parent.file(t)
			c.train(parent.job(t))
			if random.IntN(2) == 0 {
				c.export()
			}
			want := c.predict(probe.Path)
			refusal := c.attempt(child.job(t))
			if refusal == "" {
				if difference := largestDifference(c.predict(probe.Path), want); !(difference <= sameWithin) {
					t.Errorf("the predictions differ by %g\nparent: %s\nchild:  %s", difference, parent, child)
				}
				return
			}
			refused++
			parent.Edition, child.Edition, c = release13, release13, newChain(t)
			c.train(parent.job(t))
			if earlier := c.attempt(child.job(t)); earlier != refusal {
				t.Errorf("got the refusal %q, but edition 8 gives %q\nparent: %s\nchild:  %s", refusal, earlier, parent, child)
			}
		})
	}
	if refused > seeds/3 {
		t.Errorf("%d of %d warm starts were refused, so too few predictions were compared", refused, seeds)
	}
}

// generatedJob describes a training job and its data. All jobs have the same records, apart from the fields below.
type generatedJob struct {
	Edition edition.Edition
	Config  workflow.TrainConfig
	// Columns has the order of the columns in the file. Numbers and Categories are the features.
	Columns, Numbers, Categories []string
	Label                        string
	Normalize, Weight            string
	Indicators, Downsamples      bool
	// ViewsVary and DayVaries are false while those columns are constant.
	ViewsVary, DayVaries bool
	// Embeddings is nil unless the model is a program.
	Embeddings []model.Embedding
}

func (j generatedJob) String() string {
	text, _ := json.Marshal(j) // It has only finite numbers.
	return string(text)
}

var (
	generatedNumbers    = []string{"age", "views", "height"}
	generatedCategories = []string{"site", "each(tags)", "ad * site", "elapsed(day)"}
)

func someOf(random *rand.Rand, values []string) []string {
	return slices.DeleteFunc(slices.Clone(values), func(string) bool { return random.IntN(2) == 0 })
}

func shuffled(random *rand.Rand, values []string) []string {
	values = slices.Clone(values)
	random.Shuffle(len(values), func(a, b int) { values[a], values[b] = values[b], values[a] })
	return values
}

func randomOptimizer(random *rand.Rand, rate float32, further ...string) optim.Spec {
	spec := optim.Spec{
		Name: oneOf(random, append(further, "sgd", "momentum", "adagrad", "adam", "ftrl", "ftrl")...), Rate: rate,
		L1: oneOf[float32](random, 0, 0.001, 0.02), L2: oneOf[float32](random, 0, 0.1), WeightDecay: oneOf[float32](random, 0, 0.01),
		Schedule: oneOf(random, optim.Schedule{}, optim.Schedule{WarmUp: 5}, optim.Schedule{Name: "cosine", Steps: 8},
			optim.Schedule{Name: "step", Steps: 4, Factor: 0.5}),
	}
	if spec.Name == "momentum" { // Its steps are up to ten times as long.
		spec.Rate /= 10
	}
	if spec.Name == "ftrl" {
		spec.Beta = oneOf[float32](random, 0, 0.1, 3)
	}
	return spec
}

func randomParent(random *rand.Rand) generatedJob {
	j := generatedJob{
		Edition: oneOf(random, release13, edition.Newest, edition.Newest, edition.Newest), Config: clicksConfig(),
		Columns: []string{"ad", "site", "tags", "day", "price", "age", "views", "height", "click", "kind", "value"},
		Numbers: append(someOf(random, generatedNumbers), "price"), Categories: append(someOf(random, generatedCategories), "ad"),
		Label: oneOf(random, "click", "click", "kind", "value"), Normalize: oneOf(random, "standard", "standard", "robust"), Indicators: random.IntN(2) == 0,
	}
	dense := model.Layer{Type: "dense", Units: 4, Activation: "tanh"}
	j.Config.Model = oneOf(random, model.Spec{}, model.Spec{Factors: 3}, model.Spec{Factors: 17}, model.Spec{Factors: 2, Layers: []model.Layer{dense}},
		model.Spec{Factors: 2, Pairs: new(false), Layers: []model.Layer{dense, {Type: "dropout", Rate: 0.3}}},
		model.Spec{Factors: 2, Layers: []model.Layer{{Type: "layer_norm"}, dense}})
	if j.Label == "kind" && j.Config.Model.Layers == nil { // Only layers can use the factors for three classes.
		j.Config.Model.Factors = 0
	}
	j.Config.Optimizer = randomOptimizer(random, 0.05)
	j.Config.Optimizer.Schedule = oneOf(random, optim.Schedule{}, optim.Schedule{WarmUp: 5})
	j.Config.Table = shard.TableSpec{
		Optimizer: oneOf(random, optim.Spec{}, randomOptimizer(random, 0.1, "rowwise_adagrad")), Precision: oneOf(random, "fp32", "fp32", "fp16", "bf16"),
	}
	j.Config.Table.Optimizer.Schedule = optim.Schedule{} // The FTRL of edition 8 divides by 0 at the end of a cosine schedule.
	if random.IntN(4) == 0 {
		j.Label, j.Categories, j.Config.Model = "click", []string{"ad", "site"}, model.Spec{Factors: 2}
		j.Embeddings = []model.Embedding{{Name: "first", Category: "ad"}, {Name: "second", Category: "ad"}, {Name: "sites", Category: "site"}}
	}
	return j
}

// changed returns a warm start from j at tinyRate, with some other changes.
func (j generatedJob) changed(random *rand.Rand) generatedJob {
	j.Edition, j.Config.Again = edition.Newest, true
	j.Embeddings = slices.Clone(j.Embeddings)
	c := &j.Config
	add := func(have, from []string) []string {
		return shuffled(random, slices.Compact(slices.Sorted(slices.Values(slices.Concat(have, someOf(random, from))))))
	}
	changes := []func(){
		func() { c.Optimizer = randomOptimizer(random, tinyRate) },
		func() { c.Optimizer.L1, c.Optimizer.L2 = random.Float32(), random.Float32() },
		func() {
			c.Table.Optimizer = oneOf(random, optim.Spec{}, randomOptimizer(random, tinyRate, "rowwise_adagrad"))
		},
		func() { c.OptimizerState = new(false) },
		func() {
			c.Replicas, c.Partitions, c.Batch, c.Order = 1+random.IntN(3), 1+random.IntN(4), 3+random.IntN(8), "shuffled"
		},
		func() { c.Table.Precision, c.Table.AdmitAfter = "fp32", random.IntN(4) },
		func() { c.Table.Memory, c.Table.Disk = 16<<20, true },
		oneOf(random, func() { c.ClipNorm = 0.5 }, func() { c.Codec = "int8" }, func() { c.TransferPrecision = "bf16" },
			func() { c.Mode, c.Staleness = workflow.ModeSSP, 2 }, func() { c.Mode = workflow.ModeAsync }),
		func() { j.Columns = shuffled(random, j.Columns) },
		func() { j.ViewsVary, j.DayVaries = true, true },
		func() { j.Normalize = oneOf(random, "standard", "together", "none") },
	}
	if j.Embeddings == nil {
		changes = append(changes,
			func() { j.Numbers = add(j.Numbers, generatedNumbers) },
			func() { j.Categories = add(j.Categories, generatedCategories) },
			func() { j.Indicators = !j.Indicators },
			func() { j.Weight = "1 + height" },
			func() { j.Downsamples = j.Label == "click" },
		)
	} else {
		changes = append(changes,
			func() { j.Embeddings[random.IntN(3)].Name = oneOf(random, "another", "tower") },
			func() { j.Embeddings[random.IntN(3)].Frozen = true },
			func() { j.Embeddings = append(j.Embeddings, model.Embedding{Name: "added", Category: "ad * site"}) },
			func() {
				if j.Embeddings[0].Name == "first" && j.Embeddings[1].Name == "second" { // Otherwise it might be the renamed one (E11).
					j.Embeddings = append(j.Embeddings, model.Embedding{Name: "extra", Category: "ad"})
				}
			},
		)
		j.Categories = append(slices.Clip(j.Categories), "ad * site")
	}
	for _, change := range changes {
		if random.IntN(3) == 0 {
			change()
		}
	}
	c.Optimizer.Rate = tinyRate
	if c.Table.Optimizer.Name != "" {
		c.Table.Optimizer.Rate = tinyRate
	}
	return j
}

// file writes the job's records. The first price is an outlier.
func (j generatedJob) file(t *testing.T) dataloader.File {
	t.Helper()
	random, lines := rand.New(rand.NewPCG(8, 0)), []string{strings.Join(j.Columns, ",")}
	for i := range 96 {
		record := map[string]any{
			"ad": fmt.Sprint("a", i%6), "site": fmt.Sprint("s", i/6%3), "tags": fmt.Sprintf("t%d|u%d", i%4, i%5), "day": "2026-03-01",
			"price": random.Float32(), "age": 20 + random.IntN(50), "views": 7, "height": random.Float32(),
			"click": (i + random.IntN(4)/3) % 2, "kind": []string{"x", "y", "z"}[i%3], "value": float32(i%6)/6 + random.Float32(),
		}
		if i == 0 {
			record["price"] = 500
		}
		if i%9 == 0 {
			record["age"] = ""
		}
		if j.ViewsVary {
			record["views"] = 1000 + i*i
		}
		if j.DayVaries {
			record["day"] = "2026-03-02"
		}
		var fields []string
		for _, column := range j.Columns {
			fields = append(fields, fmt.Sprint(record[column]))
		}
		lines = append(lines, strings.Join(fields, ","))
	}
	return fileWith(t, "records.csv", strings.Join(lines, "\n")+"\n")
}

// job returns the settings and the training set.
func (j generatedJob) job(t *testing.T) (workflow.TrainConfig, dataloader.Dataset) {
	t.Helper()
	categories, err := model.ParseCategories(j.Categories)
	if err != nil {
		t.Fatal(err)
	}
	used := slices.Concat(j.Numbers, model.Columns(categories), []string{j.Label})
	data := splitClicks(t, []dataloader.File{j.file(t)}, func(d *dataloader.Description) {
		d.Edition, d.Label, d.Categories, d.Normalize, d.Weight = j.Edition, j.Label, j.Categories, j.Normalize, j.Weight
		d.Ignore = slices.DeleteFunc(slices.Clone(j.Columns), func(column string) bool { return slices.Contains(used, column) })
		d.Missing, d.MissingIndicator = map[string]string{dataloader.AllColumns: "mean"}, j.Indicators
		if j.Label == "value" {
			d.Predict = "number"
		}
	})
	if j.Downsamples {
		if data, err = data.Downsampled(t.Context(), worker.OpenFile, map[string]float64{"0": 0.5}, 1); err != nil {
			t.Fatal(err)
		}
	}
	config := j.Config
	config.Data = data
	if j.Embeddings != nil {
		withEmbeddings(t, &config, j.Embeddings)
	}
	return config, data
}

// withEmbeddings is asProgram for a program in which each embedding takes the place of one category of the built-in model.
func withEmbeddings(t *testing.T, config *workflow.TrainConfig, embeddings []model.Embedding) {
	t.Helper()
	asProgram(t, config, func(a *programArguments) {
		a.Schema.Categories = nil
		for i, e := range embeddings {
			e.Dimension = 1 + a.Spec.Factors
			a.Embeddings, a.Schema.Categories = append(a.Embeddings, e), append(a.Schema.Categories, fmt.Sprint("input", i))
		}
	})
}

// attempt is train for a job that may be refused. It returns the reason, or "".
func (c *chain) attempt(config workflow.TrainConfig, data dataloader.Dataset) (refusal string) {
	c.t.Helper()
	c.jobs++
	config.Data, config.From = data, c.from
	synctest.Test(c.t, func(t *testing.T) {
		g := newGang(t, config)
		g.name, g.store = fmt.Sprintf("JOB%d/train", c.jobs), c.store
		g.begin(1, 1)
		select {
		case failure := <-g.failure:
			refusal = failure.GetMessage()
		case outputs := <-g.outputs:
			c.from, c.last = json.RawMessage(outputs["model"]), model.Trained{}
			if err := json.Unmarshal(c.from, &c.last); err != nil {
				t.Error(err)
			}
		}
		for _, tk := range g.tasks() {
			tk.kill()
		}
	})
	return refusal
}

// predict returns the probabilities or numbers that the last model predicts for a table.
func (c *chain) predict(table string) (predictions []float64) {
	c.t.Helper()
	config := workflow.PredictConfig{Data: table, Model: c.last, To: "predictions.csv", Columns: []string{}}
	outputs, err := worker.Predict(c.t.Context(), stepOf(c.t, c.store, config))
	if err != nil {
		c.t.Fatal(err)
	}
	content, err := cas.New(c.store).Get(c.t.Context(), outputs["table"].(cas.File).Digest, 1<<30)
	if err != nil {
		c.t.Fatal(err)
	}
	records, err := csv.NewReader(bytes.NewReader(content)).ReadAll()
	if err != nil {
		c.t.Fatal(err)
	}
	for _, record := range records[1:] {
		if len(record) > 1 { // A class may change with the smallest difference.
			record = record[1:]
		}
		for _, field := range record {
			value, err := strconv.ParseFloat(field, 64)
			if err != nil {
				c.t.Fatalf("columns %v: %v", records[0], err)
			}
			predictions = append(predictions, value)
		}
	}
	return predictions
}

func largestDifference(got, want []float64) (largest float64) {
	if len(got) != len(want) || len(got) == 0 {
		return math.Inf(1)
	}
	for i := range got {
		largest = max(largest, math.Abs(got[i]-want[i]))
	}
	return largest
}
