package cluster_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/test/budget"
)

// largestObject returns the key of the largest object in a directory.
func largestObject(t *testing.T, store blob.Store, dir string) string {
	t.Helper()
	objects, err := store.List(t.Context(), dir)
	if err != nil || len(objects) == 0 {
		t.Fatalf("%d objects below %s, %v", len(objects), dir, err)
	}
	return slices.MaxFunc(objects, func(a, b blob.Object) int { return int(a.Bytes - b.Bytes) }).Key
}

func flipBit(t *testing.T, store blob.Store, key string) {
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

func deleteObject(t *testing.T, store blob.Store, key string) {
	t.Helper()
	if err := store.Delete(t.Context(), key); err != nil {
		t.Fatal(err)
	}
}

// TestCorruptCheckpointFallsBackToPrevious corrupts the latest checkpoint of a canceled job and then retries the run.
func TestCorruptCheckpointFallsBackToPrevious(t *testing.T) {
	t.Parallel()
	digest := referenceDigest(t)
	chunks := func(t *testing.T, c *cluster, newest *weirv1.Checkpoint) string {
		dir, name, _ := strings.Cut(newest.Manifest, newest.Training+"/")
		version, _, _ := strings.Cut(name, "-")
		return largestObject(t, c.blobs, dir+newest.Training+"/chunks/"+version+"/")
	}
	for name, test := range map[string]struct {
		corrupt     func(t *testing.T, c *cluster, newest *weirv1.Checkpoint)
		fromScratch bool // No intact checkpoint remains.
	}{
		"bit flip in a chunk": {corrupt: func(t *testing.T, c *cluster, newest *weirv1.Checkpoint) { flipBit(t, c.blobs, chunks(t, c, newest)) }},
		"a missing chunk": {corrupt: func(t *testing.T, c *cluster, newest *weirv1.Checkpoint) {
			deleteObject(t, c.blobs, chunks(t, c, newest))
		}},
		"bit flip in the manifest": {corrupt: func(t *testing.T, c *cluster, newest *weirv1.Checkpoint) {
			flipBit(t, c.blobs, newest.Manifest)
		}},
		"no manifest": {corrupt: func(t *testing.T, c *cluster, newest *weirv1.Checkpoint) { deleteObject(t, c.blobs, newest.Manifest) }},
		"no intact checkpoint": {fromScratch: true, corrupt: func(t *testing.T, c *cluster, newest *weirv1.Checkpoint) {
			objects, err := c.blobs.List(t.Context(), "checkpoints/"+newest.Training+"/chunks/")
			if err != nil {
				t.Fatal(err)
			}
			for _, object := range objects {
				deleteObject(t, c.blobs, object.Key)
			}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "bit flip in a chunk" {
				budget.FullOnly(t)
			}
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 1)
				c.network.SetLatency(5 * time.Millisecond)
				c.startNode("n1")
				c.startNode("n2")
				client := c.client(secret)
				ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
				defer cancel()
				run := c.submit(client, trainingSpec, digitsInputs(t))
				var once sync.Once
				run = c.watch(client, run.Id, func(update *weirv1.WatchRunResponse) {
					if update.Run.Steps[1].GetCheckpoint().GetVersion() >= 20 {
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
				test.corrupt(t, c, newest)
				if _, err := client.Control().RetryRun(ctx, &weirv1.RetryRunRequest{RequestId: rand.Text(), Run: run.Id}); err != nil {
					t.Fatal(err)
				}
				run = c.watch(client, run.Id, nil)
				step := run.Steps[1]
				if run.State != weirv1.RunState_RUN_STATE_SUCCEEDED || step.Outputs["digest"] != digest {
					t.Fatalf("digest %s, undisturbed %s\n%s", step.Outputs["digest"], digest, describe(run))
				}
				restored := step.Assignment.GetRestore().GetVersion()
				if restored >= newest.Version || (restored == 0) != test.fromScratch || step.Restarts > 0 {
					t.Errorf("version %d was damaged, and the job resumed from version %d after %d restarts", newest.Version, restored, step.Restarts)
				}
				if !slices.ContainsFunc(run.Events, func(e *weirv1.Event) bool { return strings.Contains(e.Message, "is corrupt, so") }) {
					t.Errorf("no event reports the corruption\n%s", describe(run))
				}
			})
		})
	}
}

// tearingStore truncates the first chunks that are written for one version.
type tearingStore struct {
	blob.Store
	version   string
	remaining atomic.Int64
}

func (s *tearingStore) tear(key string, content []byte) []byte {
	if strings.Contains(key, fmt.Sprintf("/chunks/%012s/", s.version)) && s.remaining.Add(-1) >= 0 {
		return content[:len(content)/2]
	}
	return content
}

func (s *tearingStore) Create(ctx context.Context, key string, content []byte) (bool, error) {
	return s.Store.Create(ctx, key, s.tear(key, content))
}

func (s *tearingStore) Put(ctx context.Context, key string, content []byte) error {
	return s.Store.Put(ctx, key, s.tear(key, content))
}

// H10: a job recomputes a damaged last checkpoint, and fails if it cannot get an intact output.
func TestJobDoesNotSucceedWithDamagedCheckpoint(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		spec, version string // version names the output that has the version to damage
		torn          int64
		want          weirv1.RunState
	}{
		"hosted":             {fmt.Sprintf(hostedSpec, ""), "versions", 1, weirv1.RunState_RUN_STATE_SUCCEEDED},
		"separate processes": {fmt.Sprintf(hostedSpec, "workers: 2"), "versions", 1, weirv1.RunState_RUN_STATE_SUCCEEDED},
		"every attempt":      {fmt.Sprintf(hostedSpec, ""), "versions", 1000, weirv1.RunState_RUN_STATE_FAILED},
		"an earlier best":    {withValidation, "best", 1, weirv1.RunState_RUN_STATE_FAILED},
	} {
		t.Run(name, func(t *testing.T) {
			train := func(store *tearingStore, want weirv1.RunState) (run *weirv1.Run) {
				withOneNode(t, func(c *cluster, client *control.Client, _ *launcher) {
					store.Store = c.blobs
					c.blobs = store
					run = c.runToEnd(client, &weirv1.SubmitRunRequest{RequestId: rand.Text(), Spec: test.spec, Inputs: digitsInputs(t)}, want)
					if want == weirv1.RunState_RUN_STATE_SUCCEEDED {
						if err := checkpointOf(c.t, c, run.Id, run.Steps[1].Outputs[test.version]).Verify(c.t.Context(), c.blobs); err != nil {
							t.Error(err)
						}
					}
				})
				return run
			}
			outputs := train(new(tearingStore), weirv1.RunState_RUN_STATE_SUCCEEDED).Steps[1].Outputs
			store := &tearingStore{version: outputs[test.version]}
			store.remaining.Store(test.torn)
			run := train(store, test.want)
			if test.want == weirv1.RunState_RUN_STATE_FAILED {
				if !strings.Contains(describe(run), "the checkpoint of the trained model") {
					t.Errorf("the failure does not name the checkpoint\n%s", describe(run))
				}
			} else if run.Steps[1].Outputs["digest"] != outputs["digest"] || store.remaining.Load() >= test.torn {
				t.Errorf("no chunk was torn, or the digest is not %s\n%s", outputs["digest"], describe(run))
			}
		})
	}
}
