package cluster_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/coordinator"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/model"
)

const warmStartSpec = `
apiVersion: weir/v1
kind: Workflow
name: nightly
inputs:
  data: {type: file}
steps:
  split: {operator: split, with: {data: "${inputs.data}", label: click, categories: [ad], holdout: 0}}
  train:
    operator: train
    with:
      data: ${steps.split.train}
      from: clicks@latest or none
      optimizer: {name: adam, rate: 0.1}
      table: {admit_after: 3}
      epochs: 1
      checkpoint_every: 2
  export: {operator: export, with: {model: "${steps.train.model}", name: clicks}}
`

// Warm starting from an old model version gives the same result before and after its run has expired. The version's
// data history is too large for the replicated state, so it is stored as an object.
func TestWarmStartFromVersionOfExpiredRun(t *testing.T) {
	t.Parallel()
	directory := t.TempDir()
	write := func(file int) {
		text := fmt.Sprintf("ad,click\nrare%d,0\nrare%d,1\ncommon,%d\n", file, file+1, file%2)
		if err := os.WriteFile(filepath.Join(directory, fmt.Sprintf("%d.csv", file)), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	const files = 250
	for file := range files {
		write(file)
	}
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.stop("c1")
		c.launch(c.peers[0], coordinator.Config{Peers: c.peers, Keep: 2 * time.Minute})
		c.startNode("n1")
		client := c.client(secret)
		runNightly := func(from string) (*weirv1.Run, map[string]string) {
			run := c.runToEnd(client, &weirv1.SubmitRunRequest{
				Spec: edit.First(warmStartSpec, "clicks@latest or none", from), Fresh: true, OwnFolders: true,
				Inputs: map[string]string{"data": strconv.Quote(directory)},
			}, weirv1.RunState_RUN_STATE_SUCCEEDED)
			return run, run.Steps[1].Outputs
		}
		first, _ := runNightly("clicks@latest or none")
		objects, err := c.blobs.List(t.Context(), cas.Prefix)
		if err != nil || !slices.ContainsFunc(objects, func(o blob.Object) bool {
			content, _ := cas.New(c.blobs).Get(t.Context(), strings.TrimPrefix(o.Key, cas.Prefix), 1<<20)
			var history model.History
			return json.Unmarshal(content, &history) == nil && len(history.Data) == files
		}) {
			t.Errorf("no object has a history of %d files: %v", files, err)
		}
		write(files)
		_, want := runNightly("clicks@latest or none")
		if want["versions"] != "1" {
			t.Errorf("one new file takes %s steps", want["versions"])
		}

		time.Sleep(5 * time.Minute)
		if _, err := client.Control().PruneStore(t.Context(), &weirv1.PruneStoreRequest{}); err != nil {
			t.Fatal(err)
		}
		remaining, err := checkpoint.List(t.Context(), c.blobs, "checkpoints/"+first.Id+"/")
		if keys := c.keysOfRun(first); err != nil || len(remaining) != 1 ||
			slices.ContainsFunc(keys, func(key string) bool { return strings.HasPrefix(key, "trainings/") }) {
			t.Errorf("the expired run has %d checkpoints, want 1: %q, %v", len(remaining), keys, err)
		}
		if _, got := runNightly("clicks@1"); got["digest"] != want["digest"] {
			t.Errorf("digest %s after the expiry, %s before", got["digest"], want["digest"])
		}
	})
}
