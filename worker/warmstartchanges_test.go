package worker_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/worker"
	"github.com/weir-ml/weir/workflow"
)

// dayOfClicks returns a log in which about 15% of the records are clicks. The column views has no signal, and is 0 unless
// hasViews is set.
func dayOfClicks(seed uint64, records int, hasViews bool) string {
	random := rand.New(rand.NewPCG(seed, 2))
	var text strings.Builder
	text.WriteString("ad,price,views,click\n")
	for range records {
		ad, price, views, click := random.IntN(20), random.NormFloat64(), 0, 0
		if hasViews {
			views = random.IntN(6000)
		}
		if random.Float64() < 1/(1+math.Exp(3-price-1.5*float64(ad%2))) {
			click = 1
		}
		fmt.Fprintf(&text, "a%d,%.6f,%d,%d\n", ad, price, views, click)
	}
	return text.String()
}

func splitDay(t *testing.T, seed uint64, records int, hasViews bool) dataloader.Dataset {
	t.Helper()
	return splitClicks(t, []dataloader.File{fileWith(t, "day.csv", dayOfClicks(seed, records, hasViews))})
}

func dailyConfig(optimizer string) workflow.TrainConfig {
	config := clicksConfig()
	config.Model, config.Optimizer, config.Replicas, config.Batch = model.Spec{}, optim.Spec{Name: optimizer, Rate: 0.2}, 1, 50
	return config
}

// score returns a metric of the last model.
func (c *chain) score(metric string, data dataloader.Dataset) float64 {
	c.t.Helper()
	outputs, err := worker.Evaluate(c.t.Context(), stepOf(c.t, c.store, workflow.EvaluateConfig{Data: data, Model: c.last}))
	if err != nil {
		c.t.Fatal(err)
	}
	return outputs[metric].(float64)
}

func TestLowerRateOfFTRLKeepsWhatWasLearned(t *testing.T) {
	config, exam, c := dailyConfig("ftrl"), splitDay(t, 99, 5000, false), newChain(t)
	c.train(config, splitDay(t, 1, 15_000, false))
	before := c.score("calibration", exam)
	config.Optimizer.Rate /= 2
	c.train(config, splitDay(t, 2, 2000, false))
	if after := c.score("calibration", exam); math.Abs(after-before) > 0.05 {
		t.Errorf("the calibration goes from %.2f to %.2f", before, after)
	}
}

func TestScheduleOfFTRLKeepsWhatWasLearned(t *testing.T) {
	config, exam, c := dailyConfig("ftrl"), splitDay(t, 99, 5000, false), newChain(t)
	config.Optimizer.Schedule = optim.Schedule{Name: "cosine", Steps: 190} // The last 10 steps have the rate 0.
	c.train(config, splitDay(t, 1, 10_000, false))
	if loss := c.score("log_loss", exam); !(loss < 0.4) {
		t.Errorf("got the log loss %.2f, want less than 0.4", loss)
	}
}

// The digest is from before edition 9.
func TestFTRLOfEdition8KeepsItsDigest(t *testing.T) {
	const wantDigest = "758c8fceb61a32ed4cb4fd199bdf1efae5408911943ba5ee840dedee38af7933"
	config, c := dailyConfig("ftrl"), newChain(t)
	config.Optimizer.Schedule.WarmUp = 5
	for day := range uint64(2) {
		file := fileWith(t, "day.csv", dayOfClicks(day, 500, day > 0))
		c.train(config, splitClicks(t, []dataloader.File{file}, func(d *dataloader.Description) { d.Edition = release13 }))
	}
	if c.last.Digest != wantDigest {
		t.Errorf("digest %s, want %s", c.last.Digest, wantDigest)
	}
}

func TestConstantColumnGetsItsScaleWhenItVaries(t *testing.T) {
	for name, spec := range map[string]model.Spec{"linear": {}, "layers": {Factors: 2, Layers: []model.Layer{{Type: "dense", Units: 8}}}} {
		t.Run(name, func(t *testing.T) {
			config, c := dailyConfig("adagrad"), newChain(t)
			config.Model = spec
			c.train(config, splitDay(t, 1, 5000, false))
			c.train(config, splitDay(t, 2, 500, false))
			c.export()
			wantText(t, c.train(config, splitDay(t, 3, 5000, true)).Notes, "columns that vary for the first time: views")
			if loss := c.score("log_loss", splitDay(t, 99, 5000, true)); !(loss < 0.38) {
				t.Errorf("got the log loss %.2f, want about 0.35", loss)
			}
			scaled := c.last.Schema.Features
			c.train(config, splitDay(t, 4, 500, false))
			if got := c.last.Schema.Features; !slices.Equal(got, scaled) {
				t.Errorf("a later job changes the features from %+v to %+v", scaled, got)
			}
		})
	}
}

func TestRenamedEmbeddingKeepsItsRows(t *testing.T) {
	data, c := splitDay(t, 1, 500, false), newChain(t)
	train := func(second string, rate float32) []float64 {
		config := dailyConfig("adagrad")
		config.Model.Factors, config.Optimizer.Rate, config.Data, config.Again = 3, rate, data, true
		withEmbeddings(t, &config, []model.Embedding{{Name: "gmf", Category: "ad"}, {Name: second, Category: "ad"}})
		c.train(config, data)
		return c.predict(data.Files[0].Path)
	}
	want := train("mlp", 0.3)
	if difference := largestDifference(train("tower", tinyRate), want); !(difference <= sameWithin) {
		t.Errorf("the predictions differ by %g", difference)
	}
}

// The rows of an added category start near 0, which must not keep their factors from learning.
func TestAddedCategoryLearnsItsInteractions(t *testing.T) {
	text := "ad,site,click\n"
	for i := range 3000 {
		text += fmt.Sprintf("a%d,s%d,%d\n", i%4, i/4%4, (i+i/4)%2)
	}
	files, config, c := []dataloader.File{fileWith(t, "day.csv", text)}, dailyConfig("adagrad"), newChain(t)
	config.Model.Factors, config.Again, config.Order = 4, true, "shuffled"
	c.train(config, splitClicks(t, files, func(d *dataloader.Description) { d.Ignore = []string{"site"} }))
	data := splitClicks(t, files, func(d *dataloader.Description) { d.Categories = []string{"ad", "site"} })
	c.train(config, data)
	if loss := c.score("log_loss", data); !(loss < 0.2) {
		t.Errorf("got the log loss %.2f, want less than 0.2; without interactions it is 0.69", loss)
	}
}

// splitPartitions writes a file to each directory, and returns the training set of the table.
func splitPartitions(t *testing.T, e edition.Edition, config workflow.SplitConfig, directories ...string) dataloader.Dataset {
	t.Helper()
	config.Data, config.Label, config.Categories = t.TempDir(), "click", append(config.Categories, "ad")
	for i, directory := range directories {
		if err := os.MkdirAll(filepath.Join(config.Data, directory), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(config.Data, directory, "part.csv"), []byte(dayOfClicks(uint64(i), 100, true)), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	step := stepOf(t, memoryStore(t), config)
	step.Spec.Edition = uint32(e)
	outputs, err := worker.Split(t.Context(), step)
	if err != nil {
		t.Fatal(err)
	}
	return outputs["train"].(dataloader.Dataset)
}

func namesOfFeatures(s model.Schema) string {
	var names []string
	for _, f := range s.Features {
		names = append(names, f.Name)
	}
	return strings.Join(names, " ")
}

func TestDateOfAPartitionIsAFeatureOnlyIfNamed(t *testing.T) {
	for name, test := range map[string]struct {
		directory string
		config    workflow.SplitConfig
		want      string
	}{
		"date":             {"day=2026-03-01/hour=05/shop=7", workflow.SplitConfig{}, "price views shop"},
		"digits and hour":  {"dt=20260301/hour=05", workflow.SplitConfig{}, "price views"},
		"parts":            {"year=2026/month=03/day=01", workflow.SplitConfig{}, "price views"},
		"no dates":         {"id=12345678/hour=5", workflow.SplitConfig{}, "price views id hour"},
		"named in missing": {"day=20260301", workflow.SplitConfig{Missing: map[string]string{"day": "mean"}}, "price views day"},
		"elapsed":          {"day=2026-03-01", workflow.SplitConfig{Categories: []string{"elapsed(day)"}}, "price views elapsed(day)"},
	} {
		if got := namesOfFeatures(splitPartitions(t, edition.Newest, test.config, test.directory).Schema); got != test.want {
			t.Errorf("%s: got the features %q, want %q", name, got, test.want)
		}
	}
}

func TestChainOfEdition8KeepsTheDateOfItsPartitions(t *testing.T) {
	days := []string{"day=20260301", "day=20260302", "day=20260303", "day=20260304", "day=20260305"}
	digests := make(map[edition.Edition]string)
	for _, e := range []edition.Edition{release13, edition.Newest} {
		config, c := dailyConfig("adagrad"), newChain(t)
		c.train(config, splitPartitions(t, release13, workflow.SplitConfig{}, days[:2]...))
		c.train(config, splitPartitions(t, e, workflow.SplitConfig{}, days[:3]...))
		digests[e] = c.train(config, splitPartitions(t, e, workflow.SplitConfig{}, days[:4]...)).Digest
		if got := namesOfFeatures(c.last.Schema); got != "price views day" {
			t.Errorf("edition %d: got the features %q, want the day too", e, got)
		}
		c.train(config, splitPartitions(t, e, workflow.SplitConfig{Ignore: []string{"day"}}, days...))
		if got := namesOfFeatures(c.last.Schema); got != "price views" {
			t.Errorf("edition %d: got the features %q, although the day is ignored", e, got)
		}
	}
	if digests[release13] != digests[edition.Newest] {
		t.Errorf("the upgrade changes the digest: %v", digests)
	}
}
