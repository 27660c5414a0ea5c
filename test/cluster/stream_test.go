package cluster_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// streamSpec takes the data, further settings of the split, and those of the training job. A step has 20 records.
const streamSpec = `
apiVersion: weir/v1
kind: Workflow
name: clicks
steps:
  split: {operator: split, with: {data: %q, label: click, classes: ["0", "1"], categories: [ad], %s}}
  train:
    operator: train
    with: {data: "${steps.split.train}", optimizer: {name: adam, rate: 0.1}, table: {admit_after: 2, expire_after: 5},
      replicas: 2, workers: 2, batch: 10, checkpoint_keep: 1, %s}
  export: {operator: export, with: {model: "${steps.train.model}", name: clicks}}
`

func writeClicks(t *testing.T, directory string, day, records int) string {
	t.Helper()
	text, random := "ad,price,click\n", rand.New(rand.NewPCG(uint64(day), 0))
	for range records {
		text += fmt.Sprintf("a%d,%d,%d\n", day+random.IntN(20), random.IntN(9), random.IntN(2))
	}
	path := filepath.Join(directory, fmt.Sprintf("day%d.csv", day))
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func digestOfTraining(t *testing.T, run *weirv1.Run) string {
	t.Helper()
	if run.State != weirv1.RunState_RUN_STATE_SUCCEEDED {
		t.Fatal(describe(run), run.Failure)
	}
	return run.Steps[1].Outputs["digest"]
}

// A stream has the digest of a chain of warm starts, despite kills and a broken file, and so has its replay (SG3).
func TestStreamEqualsChainDespiteKills(t *testing.T) {
	t.Parallel()
	days, directory := t.TempDir(), t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		nodes := []*launcher{c.startNode("n1")}
		client := c.client(secret)
		var want string
		for day := range 4 {
			spec := fmt.Sprintf(streamSpec, "${inputs.data}", "holdout: 0", "epochs: 1, from: clicks@latest or none") + "inputs: {data: {type: file}}"
			inputs := map[string]string{"data": strconv.Quote(writeClicks(t, days, day, 60))}
			want = digestOfTraining(t, c.watch(client, c.submit(client, spec, inputs).Id, nil))
		}

		id := c.submit(client, fmt.Sprintf(streamSpec, directory, "follow: true, window: 60", ""), nil).Id
		time.Sleep(5 * time.Second) // The split waits for the first file.
		for day, victim := range []string{"/worker/0/", "/ps/0/", "/worker/1/", ""} {
			writeClicks(t, directory, day, 60)
			time.Sleep(10 * time.Second)
			run, err := client.Control().GetRun(t.Context(), &weirv1.GetRunRequest{Run: id})
			if got := run.GetRun().GetSteps()[1].GetCheckpoint().GetVersion(); err != nil || got != uint64(3*day+3) {
				t.Fatalf("after day %d the checkpoint is at step %d: %s, %v", day, got, describe(run.GetRun()), err)
			}
			if victim != "" {
				killTask(t, nodes, "/train/1"+victim)
			} else if err := os.WriteFile(filepath.Join(directory, "broken.csv"), []byte("ad,price,click\na1,cheap,0\n"), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(3 * time.Minute) // Waiting is not a stall.
		if _, err := client.Control().EndStream(t.Context(), &weirv1.EndStreamRequest{Run: id}); err != nil {
			t.Fatal(err)
		}
		run := c.watch(client, id, nil)
		if got := digestOfTraining(t, run); got != want || run.Steps[1].Outputs["broken_segments"] != "1" {
			t.Errorf("the chain has digest %s, the stream %s: %v", want, got, run.Steps[1].Stream)
		}
		if err := os.RemoveAll(directory); err != nil {
			t.Fatal(err)
		}
		replay := c.runToEnd(client, &weirv1.SubmitRunRequest{Like: id, Anew: true}, weirv1.RunState_RUN_STATE_SUCCEEDED)
		if got := digestOfTraining(t, replay); got != want {
			t.Errorf("the replay has digest %s, want %s", got, want)
		}
	})
}

// Removing a segment gives the model of a job that never had it (SG6). Steps straddle files, the last step is short,
// and most segments have left the replicated state.
func TestStreamWithoutASegment(t *testing.T) {
	t.Parallel()
	directory := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.startNode("n1")
		client := c.client(secret)
		const days, bad = 50, 20
		spec := fmt.Sprintf(streamSpec, directory, "follow: true, normalize: none", "")
		follow := func(write bool) *weirv1.Run {
			id := c.submit(client, spec, nil).Id
			for day := range days {
				if write {
					writeClicks(t, directory, day, 13+day%3*20)
				}
				if day%5 == 4 {
					time.Sleep(3 * time.Second)
				}
			}
			if _, err := client.Control().EndStream(t.Context(), &weirv1.EndStreamRequest{Run: id}); err != nil {
				t.Fatal(err)
			}
			return c.watch(client, id, nil)
		}
		run := follow(true)
		all := digestOfTraining(t, run)
		listed, err := client.Control().ListSegments(t.Context(), &weirv1.ListSegmentsRequest{Run: run.Id})
		if segments := listed.GetStream().GetSegments(); err != nil || len(segments) != days || !strings.HasSuffix(segments[bad].Name, "day20.csv") ||
			len(run.Steps[1].Stream.Segments) >= days {
			t.Fatalf("segments %v, %v", segments, err)
		}
		time.Sleep(3 * time.Minute) // Dropped checkpoints are deleted.
		retried, err := client.Control().RetryRun(t.Context(), &weirv1.RetryRunRequest{Run: run.Id, Without: []uint64{bad + 1}})
		if err != nil {
			t.Fatal(err)
		}
		if retried.Run.Steps[1].Checkpoint.GetVersion() == 0 {
			t.Error("no checkpoint before the segment was kept")
		}
		got := digestOfTraining(t, c.watch(client, run.Id, nil))
		if err := os.Remove(filepath.Join(directory, "day20.csv")); err != nil {
			t.Fatal(err)
		}
		if want := digestOfTraining(t, follow(false)); got != want || got == all {
			t.Errorf("digest %s without the segment, %s with it; want %s", got, all, want)
		}
	})
}
