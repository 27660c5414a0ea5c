package cluster_test

import (
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/series"
	"github.com/weir-ml/weir/internal/test/budget"
	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/job/trainspec"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/boost"
	"github.com/weir-ml/weir/workflow"
)

// treesJob is a workflow that trains trees on the table of treesInputs.
type treesJob struct {
	label, model string
	settings     string // of the train step, each followed by a comma
	evaluate     bool   // also evaluates and exports the model
}

func (j treesJob) spec() string {
	ignored := edit.First("late, grade, delay, ", j.label+", ", "")
	label := j.label
	if label == "delay" {
		label += ", predict: number"
	}
	spec := fmt.Sprintf(`
apiVersion: weir/v1
kind: Workflow
name: trees
seed: 3
inputs:
  data: {type: file}
steps:
  split:
    operator: split
    with: {data: "${inputs.data}", label: %s, ignore: [%s], categories: [city], validation: 0.2, missing: keep}
  train:
    operator: train
    resources: {cpu: 1}
    with: {%s data: "${steps.split.train}", validation: "${steps.split.validation}", model: %s}
`, label, strings.TrimSuffix(ignored, ", "), j.settings, j.model)
	if j.evaluate {
		spec += `
  export: {operator: export, with: {model: "${steps.train.model}", name: trees}}
  evaluate: {operator: evaluate, with: {data: "${steps.split.validation}", model: "${steps.export.model}"}}
`
	}
	return spec
}

// treesInputs writes a table with missing numbers, a category with rare values, and three labels: two classes, three
// classes and a number.
func treesInputs(t *testing.T, rows int) map[string]string {
	t.Helper()
	random, table := rand.New(rand.NewPCG(1, 2)), []byte("x,y,city,late,grade,delay\n")
	for range rows {
		x, y, city := random.Float64(), random.Float64(), int(random.ExpFloat64()*4)
		text := fmt.Sprintf("%.3f", x)
		if random.IntN(10) == 0 {
			x, text = 1, ""
		}
		delay := 4*x*y + float64(city%2) + random.Float64()
		table = fmt.Appendf(table, "%s,%.3f,c%d,%t,%c,%.3f\n", text, y, city, delay > 2, 'a'+min(int(delay/1.5), 2), delay)
	}
	path := filepath.Join(t.TempDir(), "trips.csv")
	if err := os.WriteFile(path, table, 0o644); err != nil {
		t.Fatal(err)
	}
	return map[string]string{"data": strconv.Quote(path)}
}

// trainInProcess trains the trees of a finished run with boost.Train, and returns their digest and the result.
func trainInProcess(t *testing.T, run *weirv1.Run) (string, *boost.Result) {
	t.Helper()
	var trained model.Trained
	var settings struct{ Patience int }
	if err := json.Unmarshal([]byte(run.Steps[1].Outputs["model"]), &trained); err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal([]byte(run.Steps[1].Config), &settings); err != nil {
		t.Fatal(err)
	}
	rowsOf := func(part string) (rows boost.Rows) {
		var data dataloader.Dataset
		if err := json.Unmarshal([]byte(run.Steps[0].Outputs[part]), &data); err != nil {
			t.Fatal(err)
		}
		data.Schema = trained.Schema
		table, err := dataloader.Open(t.Context(), source.Open, data)
		if err != nil {
			t.Fatal(err)
		}
		b := table.Block(0, table.Records())
		rows.Numbers, rows.Labels = b.Features, b.Targets
		for _, index := range b.Categories {
			rows.Keys = append(rows.Keys, table.Keys()[index])
		}
		for _, class := range b.Labels {
			rows.Labels = append(rows.Labels, float32(class))
		}
		return rows
	}
	job := workflow.TrainConfig{Data: dataloader.Dataset{Schema: trained.Schema}, Model: trained.Spec, Patience: settings.Patience}
	config, err := trainspec.NewTrees(&job, 3)
	if err != nil {
		t.Fatal(err)
	}
	result, err := boost.Train(t.Context(), config.Config, rowsOf("train"), rowsOf("validation"))
	if err != nil {
		t.Fatal(err)
	}
	for i, name := range trained.Schema.TreeFeatures() {
		result.Forest.Features[i].Name = name
	}
	encoded, err := result.Forest.MarshalBinary()
	if err != nil {
		t.Fatal(err)
	}
	return model.TreesDigest(encoded), result
}

// wantTreesOfOneProcess checks that a run has succeeded with the model and the losses of boost.Train.
func wantTreesOfOneProcess(c *cluster, run *weirv1.Run) *boost.Result {
	t := c.t
	t.Helper()
	if run.State != weirv1.RunState_RUN_STATE_SUCCEEDED {
		t.Fatal(describe(run))
	}
	digest, result := trainInProcess(t, run)
	outputs, rounds := run.Steps[1].Outputs, len(result.History)-1
	if got, want := outputs["digest"]+outputs["best"]+"/"+outputs["rounds"], fmt.Sprintf("%q%d/%d", digest, result.Best, rounds); got != want {
		t.Errorf("digest, best round and rounds are %s, and %s in one process\n%s", got, want, describe(run))
	}
	curve, err := series.Read(t.Context(), c.blobs, run.Id, "train")
	if err != nil {
		t.Fatal(err)
	}
	next := uint64(1)
	for round, loss := range curve.Values("loss") {
		if round != next || float32(loss) != float32(result.History[round].Training) {
			t.Fatalf("point %d of the loss curve is %v in round %d", next, loss, round)
		}
		next++
	}
	if int(next) != rounds+1 {
		t.Errorf("the loss curve has %d of %d rounds", next-1, rounds)
	}
	return result
}

func TestTreesEqualThoseOfOneProcess(t *testing.T) {
	t.Parallel()
	inputs := treesInputs(t, 500)
	for _, tt := range []struct {
		name, metric string
		job          treesJob
	}{
		{"early stopping", "log_loss", treesJob{label: "late", model: "{trees: {learning_rate: 0.6}}", settings: "patience: 3,"}},
		{"three classes", "log_loss", treesJob{label: "grade", model: "{trees: {rounds: 4, leaves: 5}}", settings: "workers: 3, replicas: 7, servers: 2, partitions: 5, copies: 2,"}},
		{"a number", "rmse", treesJob{label: "delay", model: "{trees: {rounds: 5}}", settings: "workers: 2, partitions: 1,"}},
		{"poisson", "", treesJob{label: "delay", model: "{loss: poisson, trees: {rounds: 3}}"}},
		{"constraints", "tweedie_deviance", treesJob{
			label: "delay", model: "{loss: tweedie, offset: y, monotone: {x: increasing}, trees: {rounds: 5, max_depth: 3, variance_power: 1.2}}",
			settings: "workers: 3, servers: 2,",
		}},
		{"a quantile", "", treesJob{label: "delay", model: "{loss: quantile, trees: {rounds: 3, quantile: 0.9}}", settings: "workers: 2,"}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			withCluster(t, 1, []uint32{8}, func(c *cluster, client *control.Client, _ []*launcher) {
				tt.job.evaluate = true
				run := c.watch(client, c.submit(client, tt.job.spec(), inputs).Id, nil)
				result := wantTreesOfOneProcess(c, run)
				if tt.name == "early stopping" && len(result.History)-1 != result.Best+3 {
					t.Errorf("training ran %d rounds, and round %d is the best", len(result.History)-1, result.Best)
				}
				if tt.metric == "" {
					return
				}
				// The exported trees must predict what training computed from the bins.
				score, _ := strconv.ParseFloat(run.Steps[1].Outputs["score"], 64)
				if tt.metric == "tweedie_deviance" {
					score *= 2 // The loss is half the deviance.
				}
				if got, _ := strconv.ParseFloat(run.Steps[3].Outputs[tt.metric], 64); score == 0 || math.Abs(got-score) > 1e-5 {
					t.Errorf("evaluate reports the %s %v, and training %v", tt.metric, got, score)
				}
			})
		})
	}
}

// treesGangs have 1, 2 and 5 workers. Without copies, the loss of a server is a rollback.
var treesGangs = []string{"workers: 1, servers: 2, copies: 2,", "workers: 2, servers: 2, copies: 1,", "workers: 5, servers: 3, copies: 2,"}

// killWhileTraining runs a job, kills 20 of its workers and servers at least gap rounds apart, and checks its trees. It
// reports whether the job stored scores.
func killWhileTraining(t *testing.T, job treesJob, inputs map[string]string, seed uint64, gap uint32) (storedScores bool) {
	withCluster(t, 1, []uint32{8, 8}, func(c *cluster, client *control.Client, nodes []*launcher) {
		spec := edit.First(job.spec(), "    resources:", "    restarts: 30\n    resources:")
		random, kills, next := rand.New(rand.NewPCG(seed, 0)), 0, uint32(0)
		run := c.submit(client, spec, inputs)
		scores := model.TrainingsOf(run.Number) + "/train/scores/"
		run = c.watch(client, run.Id, func(update *weirv1.WatchRunResponse) {
			if kills == 20 || len(update.Progress) == 0 || update.Progress[0].Round < next {
				return
			}
			next = update.Progress[0].Round + gap
			stored, _ := c.blobs.List(c.t.Context(), scores)
			storedScores = storedScores || len(stored) > 0
			time.Sleep(time.Duration(random.IntN(20_000)) * time.Microsecond) // any moment of a step
			node := nodes[random.IntN(len(nodes))]
			if len(node.tasks()) == 0 {
				node = nodes[1-slices.Index(nodes, node)]
			}
			if tasks := node.tasks(); len(tasks) > 0 && node.kill(tasks[random.IntN(len(tasks))]) {
				kills++
			}
		})
		wantTreesOfOneProcess(c, run)
		if kills < 20 {
			t.Errorf("the job ended after %d kills", kills)
		}
		if stored, err := c.blobs.List(c.t.Context(), scores); len(stored) > 0 || err != nil {
			t.Errorf("the job left %d objects of scores behind (%v)", len(stored), err)
		}
	})
	return storedScores
}

func TestTreesSurviveKills(t *testing.T) {
	t.Parallel()
	inputs := treesInputs(t, 500)
	for seed := range soak.Size(uint64(1), 4) {
		for _, gang := range budget.Size(treesGangs[:1], treesGangs) {
			t.Run(fmt.Sprint(gang, " seed ", seed), func(t *testing.T) {
				job := treesJob{label: "late", model: "{trees: {rounds: 60, leaves: 6}}", settings: gang + " checkpoint_every: 2,"}
				killWhileTraining(t, job, inputs, seed, 1)
			})
		}
	}
}

// The table is large enough for workers to store their scores.
func TestLargeTreesSurviveKills(t *testing.T) {
	soak.Only(t)
	inputs := treesInputs(t, 250_000)
	for seed, gang := range treesGangs {
		t.Run(gang, func(t *testing.T) {
			job := treesJob{label: "grade", model: "{trees: {rounds: 300, leaves: 5}}", settings: gang + " checkpoint_every: 10, patience: 300,"}
			if !killWhileTraining(t, job, inputs, uint64(seed), 10) {
				t.Error("no scores were stored")
			}
		})
	}
}

func TestTreesSurviveScalingAndPreemption(t *testing.T) {
	t.Parallel()
	inputs := treesInputs(t, 500)
	withCluster(t, 1, []uint32{6}, func(c *cluster, client *control.Client, _ []*launcher) {
		id := c.submit(client, treesJob{label: "late", model: "{trees: {rounds: 60, leaves: 6}}"}.spec(), inputs).Id
		scale := func(workers, servers uint32) func() {
			return func() {
				if _, err := client.Control().ScaleRun(c.t.Context(), &weirv1.ScaleRunRequest{Run: id, Workers: workers, Servers: servers}); err != nil {
					t.Error(err)
				}
			}
		}
		changes := []func(){scale(3, 2), scale(2, 1), func() { c.submit(client, competingSpec("high", 6), nil) }}
		next := uint32(1)
		run := c.watch(client, id, func(update *weirv1.WatchRunResponse) {
			if len(changes) > 0 && len(update.Progress) > 0 && update.Progress[0].Round >= next {
				changes[0]()
				changes, next = changes[1:], update.Progress[0].Round+12
			}
		})
		wantTreesOfOneProcess(c, run)
		if events := describe(run); !strings.Contains(events, "preempted at step") || !strings.Contains(events, "resuming from step") {
			t.Errorf("the job did not resume from the checkpoint of a preemption\n%s", describe(run))
		}
	})
}

func TestHalvedTreesMatchUninterruptedTraining(t *testing.T) {
	t.Parallel()
	full := edit.All(sweepSpec,
		", batch: [8, 16, 32, 64]", "", "[0.001, 0.003, 0.01, 0.03, 0.1]", "[0.01, 0.1, 0.3, 0.5]",
		`optimizer: {name: sgd, rate: "${each.rate}"}, batch: "${each.batch}", epochs: 1`,
		`model: {trees: {rounds: 5, leaves: 3, feature_fraction: 0.1, learning_rate: "${each.rate}"}}`,
	)
	all, _ := runSweep(t, full, false)
	halved, _ := runSweep(t, edit.First(full, "    at_most: 4\n", "    at_most: 4\n    search: {halving: true}\n"), false)
	best := workflow.BestChild(halved.Steps[1].Children)
	for i, child := range halved.Steps[1].Children.List {
		if isSame := child.Outputs["train.digest"] == all.Steps[1].Children.List[i].Outputs["train.digest"]; isSame != (i == best) {
			t.Errorf("%s, which %q, has the digest of uninterrupted training: %t", child.Each, child.Reason, isSame)
		}
	}
}
