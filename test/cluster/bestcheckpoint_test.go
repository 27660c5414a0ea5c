package cluster_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/test/edit"
)

// withValidation is the training workflow with a validation set. Its learning rate is so high that the validation score
// rises and falls.
var withValidation = edit.All(trainingSpec,
	"label: label}", "label: label, validation: 0.1}", "rate: 0.05", "rate: 0.8", "epochs: 3", "epochs: 8",
	"checkpoint_every: 10", "checkpoint_every: 7\n      checkpoint_keep: 1\n      validation: ${steps.split.validation}\n      validate_every: 9",
)

// TestBestCheckpointSurvivesFaults trains with and without faults, and expects the same best checkpoint and the same
// metrics. The best checkpoint must be intact after all others of its age are deleted.
func TestBestCheckpointSurvivesFaults(t *testing.T) {
	t.Parallel()
	runTraining := func(withFaults bool) (outputs map[string]string, metrics string) {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 3)
			c.network.SetLatency(5 * time.Millisecond)
			nodes := []*launcher{c.startNode("n1"), c.startNode("n2")}
			client := c.client(secret)
			faults := 0
			run := c.watch(client, c.submit(client, withValidation, digitsInputs(t)).Id, func(update *weirv1.WatchRunResponse) {
				for _, p := range update.Progress {
					if withFaults && faults < 3 && p.Version > uint64(20*(faults+1)) {
						faults++
						switch faults {
						case 1:
							killTask(t, nodes, "/worker/0/")
						case 2:
							c.stop(c.leader())
						case 3:
							killTask(t, nodes, "/ps/0/")
						}
					}
				}
			})
			if run.State != weirv1.RunState_RUN_STATE_SUCCEEDED || (withFaults && faults < 3) {
				t.Fatal(faults, describe(run))
			}
			for _, step := range run.Steps {
				if step.Name == "train" {
					outputs = step.Outputs
				}
			}
			metrics = readMetrics(t, client, run.Id)
			time.Sleep(130 * time.Second) // See TestOldCheckpointsAreDeleted.
			best := checkpointOf(t, c, run.Id, outputs["best"])
			if err := best.Verify(t.Context(), c.blobs); err != nil || fmt.Sprintf("%q", best.ModelDigest) != outputs["digest"] {
				t.Errorf("the best version has the digest %s, want %s: %v", best.ModelDigest, outputs["digest"], err)
			}
		})
		return outputs, metrics
	}
	baseline, want := runTraining(false)
	faulted, got := runTraining(true)
	if baseline["best"] == baseline["versions"] {
		t.Errorf("the last version is the best one, so the test is vacuous")
	}
	for _, name := range []string{"digest", "best", "score", "versions"} {
		if faulted[name] != baseline[name] || faulted[name] == "" {
			t.Errorf("%s is %s with faults, %s without", name, faulted[name], baseline[name])
		}
	}
	if got != want {
		t.Errorf("metrics with faults:\n%s\nwithout:\n%s", got, want)
	}
}

// readMetrics returns all pages of a run's metrics as text, without the timing-dependent ones.
func readMetrics(t *testing.T, client *control.Client, run string) string {
	t.Helper()
	request := &weirv1.ListPointsRequest{Run: run, Limit: 7}
	var text strings.Builder
	for {
		response, err := client.Control().ListPoints(t.Context(), request)
		if err != nil {
			t.Fatal(err)
		}
		for _, p := range response.Points {
			delete(p.Values, "examples_per_second")
			fmt.Fprintln(&text, p.Step, p.Values)
			request.After = p.Step
		}
		if !response.More {
			if !response.Over || response.Step != "train" {
				t.Errorf("the last page has Over = %v, Step = %q", response.Over, response.Step)
			}
			return text.String()
		}
	}
}

func checkpointOf(t *testing.T, c *cluster, run, version string) *checkpoint.Manifest {
	t.Helper()
	var number uint64
	if _, err := fmt.Sscan(version, &number); err != nil {
		t.Fatal(err)
	}
	m, err := checkpoint.Find(t.Context(), c.blobs, run+"/train", number)
	if err != nil {
		t.Fatal(err)
	}
	return m
}
