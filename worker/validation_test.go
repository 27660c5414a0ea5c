package worker_test

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/series"
	"github.com/weir-ml/weir/internal/test/budget"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/worker"
	"github.com/weir-ml/weir/workflow"
)

// overfittingConfig is trainConfig with validation data and mostly random labels, so that the model soon overfits.
func overfittingConfig(t *testing.T) workflow.TrainConfig {
	t.Helper()
	config := trainConfig(t)
	random := rand.New(rand.NewPCG(5, 0))
	var text strings.Builder
	text.WriteString("a,b,c,d,e,f,class\n")
	for range 200 {
		x, label := [6]float64{}, 0
		for i := range x {
			x[i] = random.NormFloat64()
		}
		if x[0]+x[1]+2*random.NormFloat64() > 0 {
			label = 1
		}
		fmt.Fprintf(&text, "%.3f,%.3f,%.3f,%.3f,%.3f,%.3f,%d\n", x[0], x[1], x[2], x[3], x[4], x[5], label)
	}
	parts, err := dataloader.Divide(t.Context(), worker.OpenFile, dataloader.Description{
		Edition: edition.Newest, Files: []dataloader.File{{Path: writeFile(t, "noise.csv", text.String())}}, Label: "class", Holdout: 0.2, Validation: 0.3, Seed: 1,
	})
	if err != nil {
		t.Fatal(err)
	}
	config.Data, config.Validation, config.ValidateEvery, config.Epochs = parts.Train, parts.Validation, 4, 12
	config.Model.Layers[0].Units = 16
	return config
}

func writeFile(t *testing.T, name, text string) (path string) {
	t.Helper()
	path = filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// validatedResult is the result of a job with validation data.
type validatedResult struct {
	result
	score, best string
	points      string
	scores      []series.Point
}

func (g *gang) waitValidated(t *testing.T) validatedResult {
	t.Helper()
	j := validatedResult{result: g.wait(), score: g.allOutputs["score"], best: g.allOutputs["best"]}
	series, err := series.Read(t.Context(), g.store, "01TEST", "train")
	if err != nil {
		t.Fatal(err)
	}
	all, _ := series.Points(0, 0)
	for _, p := range all {
		maps.DeleteFunc(p.Values, func(name string, _ float64) bool { return name == "examples_per_second" })
		j.points += fmt.Sprintln(p.Step, p.Values)
		if _, scored := p.Values["validation_log_loss"]; scored {
			j.scores = append(j.scores, p)
		}
	}
	return j
}

// referenceBest independently finds the best step, and the last step before patience runs out.
func referenceBest(scores []series.Point, patience int) (best, last uint64) {
	for i, p := range scores {
		score := p.Values["validation_log_loss"]
		index := slices.IndexFunc(scores[:i], func(q series.Point) bool { return q.Step == best })
		if index < 0 || score < scores[index].Values["validation_log_loss"] {
			best, index = p.Step, i
		}
		last = p.Step
		if patience > 0 && i-index >= patience {
			break
		}
	}
	return best, last
}

func TestValidationSelectsBestVersion(t *testing.T) {
	var all validatedResult
	for _, patience := range []int{0, 1, 2, 4} {
		t.Run(fmt.Sprint("patience=", patience), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				config := overfittingConfig(t)
				config.Patience = patience
				g := newGang(t, config)
				g.begin(2, 2)
				got := g.waitValidated(t)
				if patience == 0 {
					all = got
				}
				best, last := referenceBest(all.scores, patience)
				if got.best != fmt.Sprint(best) || got.Versions != fmt.Sprint(last) || best == last {
					t.Errorf("got best version %s of %s, want %d of %d", got.best, got.Versions, best, last)
				}
				if !strings.HasPrefix(all.points, got.points) {
					t.Errorf("points\n%s\nwant the first of\n%s", got.points, all.points)
				}
				if score := evaluateTrained(t, g, *config.Validation)["log_loss"]; fmt.Sprint(score) != got.score {
					t.Errorf("evaluate reports log_loss %v, but the job reports %s", score, got.score)
				}
			})
		})
	}
}

// evaluateTrained evaluates the output model of a gang.
func evaluateTrained(t *testing.T, g *gang, data dataloader.Dataset) map[string]any {
	t.Helper()
	var trained model.Trained
	if err := json.Unmarshal([]byte(g.modelOutput), &trained); err != nil {
		t.Fatal(err)
	}
	config, err := json.Marshal(workflow.EvaluateConfig{Data: data, Model: trained})
	if err != nil {
		t.Fatal(err)
	}
	metrics, err := worker.Evaluate(t.Context(), worker.Step{Spec: &weirv1.TaskSpec{Config: string(config)}, Store: g.store, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	return metrics
}

// Workers and servers fail at random versions.
func TestBestVersionIsIndependentOfFaults(t *testing.T) {
	var want validatedResult
	synctest.Test(t, func(t *testing.T) {
		config := overfittingConfig(t)
		config.Patience = 3
		g := newGang(t, config)
		g.begin(1, 1)
		want = g.waitValidated(t)
	})
	for seed := range budget.Size[uint64](3, 12) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				random := rand.New(rand.NewPCG(seed, 1))
				config := overfittingConfig(t)
				config.Patience = 3
				g := newGang(t, config)
				workers, servers := 1+random.IntN(4), 1+random.IntN(3)
				g.begin(workers, servers)
				for range 3 {
					<-g.afterCheckpoint(g.committed() + random.Uint64N(6))
					if g.hasFinished() {
						break
					}
					if random.IntN(2) == 0 {
						g.replaceWorker(0)
					} else {
						g.replaceServer(random.IntN(servers))
					}
				}
				if got := g.waitValidated(t); got.result != want.result || got.best != want.best || got.points != want.points {
					t.Errorf("%d workers, %d servers: got\n%+v\nwant\n%+v", workers, servers, got, want)
				}
			})
		})
	}
}

// The validation score of every kind of model must equal that of the evaluate operator.
func TestValidationScoresMatchEvaluate(t *testing.T) {
	table := func(spec model.Spec) func(t *testing.T) workflow.TrainConfig {
		return func(t *testing.T) workflow.TrainConfig {
			config := tableConfig(t, spec)
			parts, err := dataloader.Divide(t.Context(), worker.OpenFile, dataloader.Description{
				Edition: edition.Newest, Files: config.Data.Files, Label: "class", Categories: config.Data.Schema.Categories, Holdout: 0.2, Validation: 0.2, Seed: 1,
			})
			if err != nil {
				t.Fatal(err)
			}
			config.Data, config.Validation = parts.Train, parts.Validation
			return config
		}
	}
	for name, test := range map[string]struct {
		config func(t *testing.T) workflow.TrainConfig
		mutate func(c *workflow.TrainConfig)
		metric string
	}{
		"rounds":        {overfittingConfig, func(c *workflow.TrainConfig) { c.Mode, c.AverageEvery, c.ValidateEvery = workflow.ModeLocal, 5, 11 }, "log_loss"},
		"auc":           {overfittingConfig, func(c *workflow.TrainConfig) { c.Score = "auc" }, "auc"},
		"late replicas": {overfittingConfig, func(c *workflow.TrainConfig) { c.DoubleAfter = 1 }, "log_loss"},
		"factors":       {table(model.Spec{Factors: 4}), func(*workflow.TrainConfig) {}, "log_loss"},
		"ranking":       {table(model.Spec{Factors: 2, Loss: "ranking", Group: "day"}), func(*workflow.TrainConfig) {}, "group_auc"},
		"rare rows":     {table(model.Spec{}), func(c *workflow.TrainConfig) { c.Table.AdmitAfter, c.Table.ExpireAfter = 3, 8 }, "log_loss"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				config := test.config(t)
				test.mutate(&config)
				g := newGang(t, config)
				g.begin(3, 2)
				got := g.waitValidated(t)
				if score := evaluateTrained(t, g, *config.Validation)[test.metric]; fmt.Sprint(score) != got.score {
					t.Errorf("evaluate reports %s %v, but the job reports %s", test.metric, score, got.score)
				}
			})
		})
	}
}

func TestValidationWithoutAFiniteScoreNamesTheRecord(t *testing.T) {
	for score, test := range map[string]struct{ predict, train, validation string }{
		"rmse":     {"number", "1,150.5\n2,2500.5\n", "0.1,1.5\n3e38,2.5\n"},
		"accuracy": {"class", "-1,0\n1,1\n", "-1,0\n3.4e38,1\n"}, // It is finite whatever the predictions are.
	} {
		t.Run(score, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				train, validation, err := dataloader.Describe(t.Context(), worker.OpenFile, dataloader.Description{
					Edition: edition.Newest, Label: "y", Predict: test.predict, Normalize: "none",
					Files: []dataloader.File{{Path: writeFile(t, "train.csv", "x,y\n"+strings.Repeat(test.train, 50))}},
					Test:  []dataloader.File{{Path: writeFile(t, "validation.csv", "x,y\n"+test.validation)}},
				})
				if err != nil {
					t.Fatal(err)
				}
				config := trainConfig(t)
				config.Data, config.Validation, config.Model, config.Score = train, &validation, model.Spec{}, score
				if test.predict == "class" {
					config.Optimizer.Rate = 2 // The weight exceeds 1 at once, so that the prediction overflows.
				}
				g := newGang(t, config)
				g.begin(1, 1)
				if f := <-g.failure; !f.GetPermanent() || !strings.Contains(f.GetMessage(), "validation.csv, record 2") {
					t.Errorf("got %v, want a permanent failure that names the record", f)
				}
				for _, tk := range g.tasks() {
					tk.kill()
				}
			})
		})
	}
}
