package cluster_test

import (
	"context"
	"crypto/rand"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
)

// largest returns the key of the largest object below a folder.
func largest(t *testing.T, store blob.Store, folder string) string {
	t.Helper()
	objects, err := store.List(t.Context(), folder)
	if err != nil || len(objects) == 0 {
		t.Fatalf("%d objects below %s, %v", len(objects), folder, err)
	}
	return slices.MaxFunc(objects, func(a, b blob.Object) int { return int(a.Bytes - b.Bytes) }).Key
}

func flip(t *testing.T, store blob.Store, key string) {
	t.Helper()
	content, err := store.Get(t.Context(), key, 1<<30)
	if err != nil {
		t.Fatal(err)
	}
	content[len(content)/2] ^= 1
	if err := store.Put(t.Context(), key, content); err != nil {
		t.Fatal(err)
	}
}

func remove(t *testing.T, store blob.Store, key string) {
	t.Helper()
	if err := store.Delete(t.Context(), key); err != nil {
		t.Fatal(err)
	}
}

// TestDamagedCheckpointGivesWayToTheOneBefore damages what a training would go back to, and lets it go on.
func TestDamagedCheckpointGivesWayToTheOneBefore(t *testing.T) {
	t.Parallel()
	digest := referenceDigest(t)
	chunks := func(t *testing.T, c *cluster, newest *weirv1.Checkpoint) string {
		folder, name, _ := strings.Cut(newest.Manifest, newest.Training+"/")
		version, _, _ := strings.Cut(name, "-")
		return largest(t, c.blobs, folder+newest.Training+"/chunks/"+version+"/")
	}
	for name, test := range map[string]struct {
		damage func(t *testing.T, c *cluster, newest *weirv1.Checkpoint)
		fresh  bool // no checkpoint is left
	}{
		"a bit of a chunk": {damage: func(t *testing.T, c *cluster, newest *weirv1.Checkpoint) { flip(t, c.blobs, chunks(t, c, newest)) }},
		"a missing chunk":  {damage: func(t *testing.T, c *cluster, newest *weirv1.Checkpoint) { remove(t, c.blobs, chunks(t, c, newest)) }},
		"a bit of the manifest": {damage: func(t *testing.T, c *cluster, newest *weirv1.Checkpoint) {
			flip(t, c.blobs, newest.Manifest)
		}},
		"no manifest": {damage: func(t *testing.T, c *cluster, newest *weirv1.Checkpoint) { remove(t, c.blobs, newest.Manifest) }},
		"nothing whole": {fresh: true, damage: func(t *testing.T, c *cluster, newest *weirv1.Checkpoint) {
			objects, err := c.blobs.List(t.Context(), "checkpoints/"+newest.Training+"/chunks/")
			if err != nil {
				t.Fatal(err)
			}
			for _, object := range objects {
				remove(t, c.blobs, object.Key)
			}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 1)
				c.network.SetLatency(5 * time.Millisecond)
				c.startNode("n1")
				c.startNode("n2")
				client := c.client(secret)
				ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
				defer cancel()
				run := c.submit(client, training, digits(t))
				var once sync.Once
				run = c.watch(client, run.Id, func(now *weirv1.WatchRunResponse) {
					if now.Run.Steps[1].GetCheckpoint().GetVersion() >= 20 {
						once.Do(func() {
							if _, err := client.Control().CancelRun(ctx, &weirv1.CancelRunRequest{RequestId: rand.Text(), Run: run.Id}); err != nil {
								t.Error(err)
							}
						})
					}
				})
				newest := run.Steps[1].Checkpoint
				if run.State != weirv1.RunState_RUN_STATE_CANCELLED || newest == nil {
					t.Fatal(describe(run))
				}
				test.damage(t, c, newest)
				if _, err := client.Control().RetryRun(ctx, &weirv1.RetryRunRequest{RequestId: rand.Text(), Run: run.Id}); err != nil {
					t.Fatal(err)
				}
				run = c.watch(client, run.Id, nil)
				step := run.Steps[1]
				if run.State != weirv1.RunState_RUN_STATE_SUCCEEDED || step.Outputs["digest"] != digest {
					t.Fatalf("digest %s, undisturbed %s\n%s", step.Outputs["digest"], digest, describe(run))
				}
				restored := step.Assignment.GetRestore().GetVersion()
				if restored >= newest.Version || (restored == 0) != test.fresh || step.Restarts > 0 {
					t.Errorf("version %d was damaged, and the training went on from version %d after %d restarts", newest.Version, restored, step.Restarts)
				}
				if !slices.ContainsFunc(run.Events, func(e *weirv1.Event) bool { return strings.Contains(e.Message, "is corrupt, so") }) {
					t.Errorf("no event says it\n%s", describe(run))
				}
			})
		})
	}
}
