package cluster_test

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/series"
	"github.com/weir-ml/weir/internal/test/budget"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/state/explain"
	"github.com/weir-ml/weir/state/runview"
)

// spikeJob describes a job on synthetic records with four features.
type spikeJob struct {
	seed       uint64
	records    int
	classifies bool
	// planted gives one record a label that is far too large.
	planted bool
	// settings are those of the train step.
	settings string
	// kills names the tasks to kill, one at each of the steps 500, 1000 and so on.
	kills []string
}

func (j spikeJob) write(t *testing.T) string {
	t.Helper()
	random := rand.New(rand.NewPCG(j.seed, 70))
	planted := random.IntN(j.records)
	var text strings.Builder
	text.WriteString("a,b,c,d,label\n")
	for i := range j.records {
		a, b, c, d := random.NormFloat64(), random.NormFloat64(), random.NormFloat64(), random.NormFloat64()
		y := a - 2*b + c*d/2 + random.NormFloat64()/10
		if j.planted && i == planted {
			y = 300
		}
		label := strconv.FormatFloat(y, 'f', 3, 64)
		if j.classifies { // One label in 1,000 is wrong.
			label = strconv.FormatBool(y > 0 != (random.IntN(1000) == 0))
		}
		fmt.Fprintf(&text, "%.3f,%.3f,%.3f,%.3f,%s\n", a, b, c, d, label)
	}
	path := filepath.Join(t.TempDir(), "records.csv")
	if err := os.WriteFile(path, []byte(text.String()), 0o644); err != nil {
		t.Fatal(err)
	}
	return path
}

// run returns the finished run, its series, and the steps of its spike events.
func (j spikeJob) run(t *testing.T) (run *weirv1.Run, curve *series.Series, spikes []uint64) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.network.SetLatency(time.Millisecond)
		nodes, client, kills := []*launcher{c.startNode("n1"), c.startNode("n2")}, c.client(secret), j.kills
		c.awaitSchedulable(client, len(nodes))
		run = c.submit(client, `
apiVersion: weir/v1
kind: Workflow
name: spikes
inputs:
  data: {type: file}
steps:
  split:
    operator: split
    with: {data: "${inputs.data}", label: label, holdout: 0.001, predict: `+map[bool]string{true: "class", false: "number"}[j.classifies]+`}
  train:
    operator: train
    with: {data: "${steps.split.train}", `+j.settings+"}\n", map[string]string{"data": strconv.Quote(j.write(t))})
		var events []*weirv1.Event // The run keeps only its latest events.
		run = c.watch(client, run.Id, func(update *weirv1.WatchRunResponse) {
			for _, progress := range update.Progress {
				if len(kills) > 0 && progress.Version >= 500*uint64(len(j.kills)-len(kills)+1) {
					killTask(t, nodes, kills[0])
					kills = kills[1:]
				}
			}
			for _, e := range update.GetRun().GetEvents() {
				isSame := func(other *weirv1.Event) bool { return other.Index == e.Index && other.Version == e.Version }
				if e.Kind == weirv1.EventKind_EVENT_KIND_SPIKE && !slices.ContainsFunc(events, isSame) {
					events, spikes = append(events, e), append(spikes, e.Version)
					if want := fmt.Sprintf("'weir run records 1 --at %d'", e.Version); !strings.Contains(e.Message, want) {
						t.Errorf("the event %q lacks %s", e.Message, want)
					}
				}
			}
		})
		if run.State != weirv1.RunState_RUN_STATE_SUCCEEDED || len(kills) > 0 {
			t.Fatal(kills, describe(run))
		}
		var err error
		if curve, err = series.Read(t.Context(), c.blobs, run.Id, "train"); err != nil {
			t.Fatal(err)
		}
	})
	return run, curve, spikes
}

// highest returns the highest value of a metric and its step.
func highest(curve *series.Series, metric string) (step uint64, value float64) {
	c := curve.Column(metric)
	value = slices.Max(c.Values)
	return c.Steps[slices.Index(c.Values, value)], value
}

func TestEveryStepAndSpikeSurvivesFaults(t *testing.T) {
	budget.FullOnly(t)
	t.Parallel()
	const settings = "batch: 2, replicas: 2, epochs: 1, partitions: 2, checkpoint_interval: 1h, optimizer: {name: adam, rate: 0.003}"
	job := spikeJob{seed: 2, records: 8400, planted: true, settings: settings + ", workers: 1, servers: 1"}
	run, want, wantSpikes := job.run(t)
	at, _ := highest(want, "loss")
	if steps := int(want.Last()); steps <= 2000 || want.Count("loss") != steps || want.Count("gradient_norm") != steps || !slices.Equal(wantSpikes, []uint64{at}) {
		t.Fatalf("%d losses and %d norms for %d steps; spikes at %v, want %d", want.Count("loss"), want.Count("gradient_norm"), steps, wantSpikes, at)
	}
	if text := explain.Spikes(run, runview.Step(run, "train")); !strings.Contains(text, fmt.Sprintf("at step %d;", at)) {
		t.Errorf("the spike at step %d is shown as %q", at, text)
	}
	if !slices.ContainsFunc(want.Column("loss").Values, func(loss float64) bool { return len(strconv.FormatFloat(loss, 'e', -1, 64)) > 16 }) {
		t.Error("the losses are rounded")
	}
	_, norm := highest(want, "gradient_norm")
	for name, variant := range map[string]spikeJob{
		"failover":  {settings: ", copies: 2", kills: []string{"/ps/0/", "/worker/0/", "/ps/1/"}},
		"rollbacks": {settings: ", copies: 1", kills: []string{"/worker/1/", "/worker/0/", "/ps/1/"}},
		"unclipped": {settings: fmt.Sprint(", clip_norm: ", norm*1.0001)},
	} {
		job.settings, job.kills = settings+variant.settings, variant.kills
		_, got, spikes := job.run(t)
		for _, metric := range []string{"loss", "gradient_norm"} {
			if !slices.Equal(got.Column(metric).Values, want.Column(metric).Values) || !slices.Equal(spikes, wantSpikes) {
				t.Errorf("%s: %d other values of %s, or spikes at %v instead of %v", name, got.Count(metric), metric, spikes, wantSpikes)
			}
		}
		if rolledBack := len(got.Rollbacks()) > 0; rolledBack != (name == "rollbacks") || at > 1400 || (rolledBack && got.Rollbacks()[0] >= at) {
			t.Errorf("%s: rollbacks to %v with a spike at step %d", name, got.Rollbacks(), at)
		}
	}
	job.settings, job.kills = settings+fmt.Sprint(", clip_norm: ", norm*0.99), nil
	if _, got, _ := job.run(t); slices.Equal(got.Column("loss").Values, want.Column("loss").Values) {
		t.Errorf("a limit below the highest norm, %v, clips nothing", norm)
	}
}

func TestSkippedStepIsASpike(t *testing.T) {
	t.Parallel()
	run, curve, spikes := spikeJob{records: 1000, settings: "epochs: 2, non_finite: skip, optimizer: {name: sgd, rate: 1e30}"}.run(t)
	norms := curve.Column("gradient_norm")
	first := slices.IndexFunc(norms.Values, math.IsNaN)
	if first < 0 || !slices.Equal(spikes, norms.Steps[first:first+1]) {
		t.Errorf("spikes at %v with the norms %v: %s", spikes, norms, describe(run))
	}
}

func TestOnlyPlantedRecordsCauseSpikes(t *testing.T) {
	budget.FullOnly(t)
	t.Parallel()
	optimizers := []string{"{name: adam, rate: 0.003}", "{name: sgd, rate: 0.02}", "{name: momentum, rate: 0.005}"}
	for seed := range uint64(soak.Size(1, 20)) {
		settings := func(batches ...int) string {
			return fmt.Sprintf("epochs: 1, replicas: 1, workers: 1, partitions: 1, servers: 1, batch: %d, optimizer: %s",
				batches[int(seed/2)%len(batches)], optimizers[seed%3])
		}
		_, curve, spikes := spikeJob{seed: seed, records: 100_000, planted: true, settings: settings(128, 32, 256)}.run(t)
		at, loss := highest(curve, "loss")
		t.Logf("seed %d: loss %.3g at step %d", seed, loss, at)
		if !slices.Equal(spikes, []uint64{at}) {
			t.Errorf("seed %d: spikes at %v, want %d", seed, spikes, at)
		}
		healthy := spikeJob{seed: seed, records: 100_000, classifies: seed%2 == 0, settings: settings(128, 32, 8, 4, cmp.Or(int(seed%2), 2))}
		if run, _, spikes := healthy.run(t); len(spikes) > 0 {
			t.Errorf("seed %d with %s: spikes in a healthy run: %v", seed, healthy.settings, runview.Step(run, "train").Spikes)
		}
	}
}

// The only server dies right after the last checkpoint, and with it the losses that are not stored yet (T1).
func TestLossesPrecedeTheLastCheckpoint(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newBusyCluster(t, nil)
		client := c.client(secret)
		clean, _ := c.trainSlope("servers: 1")
		killed, _ := c.trainSlope("servers: 1", &weirv1.Fault{Step: "train", Role: weirv1.Role_ROLE_PS, Point: "checkpoint-learned", Version: 47})
		if got, want := readMetrics(t, client, killed.Id), readMetrics(t, client, clean.Id); got != want {
			t.Errorf("the metrics are\n%s\nwant\n%s", got, want)
		}
	})
}
