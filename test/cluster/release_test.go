package cluster_test

import (
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/test/budget"
	"github.com/weir-ml/weir/state"
)

var record = flag.Bool("record", false, "record the data directory of a cluster in the middle of a training job")

// relativeInputs has a relative path, so that recorded runs find their data wherever the repository is checked out.
var relativeInputs = map[string]string{"data": `"../../examples/digits/digits.csv.gz"`}

// startOnDisk starts three coordinators whose data is in subdirectories of directory.
func (c *cluster) startOnDisk(directory string) {
	for i := range 3 {
		id := fmt.Sprintf("c%d", i+1)
		c.peers = append(c.peers, coordinator.Peer{ID: id, Address: id + ":1", RaftAddress: id + ":2"})
	}
	for _, peer := range c.peers {
		c.launch(peer, coordinator.Config{Peers: c.peers, Directory: filepath.Join(directory, peer.ID)})
	}
}

// For each log format, testdata holds a coordinator's data directory and the blob store as the first release with that
// format left them during a training job, and the digest that the release produced. The current code must resume the
// job, and produce the same digest, or, before edition.Released, mark the run as not exact.
// From format 6, other work is in progress too, and must end as in the file outcome.
//
// To add a release, copy the tests of this package to its worktree and run there:
//
//	go test ./test/cluster -run TestResumesDataOfEarlierReleases -record
func TestResumesDataOfEarlierReleases(t *testing.T) {
	t.Parallel()
	if *record {
		recordTestdata(t, fmt.Sprintf("testdata/format-%d", state.Format))
	}
	releases, err := filepath.Glob("testdata/format-*")
	if err != nil || len(releases) == 0 {
		t.Fatalf("no release: %v", err)
	}
	for _, release := range budget.Size(releases[len(releases)-1:], releases) {
		t.Run(filepath.Base(release), func(t *testing.T) {
			digest, err := os.ReadFile(filepath.Join(release, "digest"))
			if err != nil {
				t.Fatal(err)
			}
			directory := t.TempDir()
			for _, id := range []string{"c1", "c2", "c3"} { // A log does not record which coordinator wrote it.
				if err := os.CopyFS(filepath.Join(directory, id), os.DirFS(filepath.Join(release, "coordinator"))); err != nil {
					t.Fatal(err)
				}
			}
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 0)
				fillStore(t, c.blobs, filepath.Join(release, "store"))
				c.startOnDisk(directory)
				c.startNode("n1")
				client := c.client(secret)
				defer checkStore(t, client.Control())
				runs := nightly{c, client, client.Control()}.runs()
				run := c.watch(client, runs[slices.IndexFunc(runs, func(r *weirv1.Run) bool { return r.Workflow == "training" })].Id, nil)
				step := run.Steps[1]
				isExact := edition.Edition(run.Edition) >= edition.Released
				if run.State != weirv1.RunState_RUN_STATE_SUCCEEDED || (isExact && step.Outputs["digest"] != string(digest)) || step.Assignment.GetRestore().GetVersion() == 0 {
					t.Errorf("%s\nresumed from version %d with digest %s, want %s",
						describe(run), step.Assignment.GetRestore().GetVersion(), step.Outputs["digest"], digest)
				}
				if (run.NotExact == "") != isExact {
					t.Errorf("a run of edition %d has the mark %q", run.Edition, run.NotExact)
				}
				if want, err := os.ReadFile(filepath.Join(release, "outcome")); errors.Is(err, fs.ErrNotExist) {
					return
				} else if got := c.finishFormat6Work(); err != nil || got != string(want) {
					t.Errorf("the other work ended with\n%s\nwant (%v)\n%s", got, err, want)
				}
				fork := (&forker{cluster: c, client: client}).fork(run, &weirv1.ForkRequest{At: 33})
				if fork.Edition != run.Edition || (isExact && trained(fork, "digest") != string(digest)) {
					t.Errorf("a fork has edition %d and digest %s, want %d and %s", fork.Edition, trained(fork, "digest"), run.Edition, digest)
				}
				if (fork.NotExact == "") != isExact {
					t.Errorf("a fork of edition %d has the mark %q", fork.Edition, fork.NotExact)
				}
				again := orFatal(client.Control().SubmitRun(t.Context(), &weirv1.SubmitRunRequest{Like: run.Id, Anew: true}))(t).Run
				again = c.watch(client, again.Id, nil)
				if (again.NotExact == "") != isExact || (isExact && trained(again, "digest") != string(digest)) {
					t.Errorf("the reproduction has the mark %q, and the digest %s; want %s", again.NotExact, trained(again, "digest"), digest)
				}
			})
		})
	}
}

// checkStore requires that a check of the store finds no problem.
func checkStore(t *testing.T, api weirv1.ControlClient) {
	stream := orFatal(api.CheckStore(t.Context(), &weirv1.CheckStoreRequest{}))(t)
	var result *weirv1.CheckStoreResponse
	for !result.GetDone() {
		result = orFatal(stream.Recv())(t)
	}
	if len(result.Problems) > 0 {
		t.Errorf("the check of the store: %v", result)
	}
}

func fillStore(t *testing.T, store blob.Store, dir string) {
	t.Helper()
	err := filepath.WalkDir(dir, func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		content, err := os.ReadFile(name)
		if err != nil {
			return err
		}
		key, err := filepath.Rel(dir, name)
		if err != nil {
			return err
		}
		return store.Put(t.Context(), filepath.ToSlash(key), content)
	})
	if err != nil {
		t.Fatal(err)
	}
}

// recordTestdata copies the leader's data directory and the blob store to dir during a training job.
func recordTestdata(t *testing.T, dir string) {
	directory := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 0)
		c.network.SetLatency(5 * time.Millisecond)
		c.startOnDisk(directory)
		c.startNode("n1")
		client := c.client(secret)
		c.startFormat6Work()
		c.startFormat7Work()
		run := c.submit(client, trainingSpec, relativeInputs)
		copied := false
		run = c.watch(client, run.Id, func(update *weirv1.WatchRunResponse) {
			if copied || update.Run.Steps[1].Checkpoint == nil {
				return
			}
			copied = true
			leader := c.leader()
			if err := os.CopyFS(filepath.Join(dir, "coordinator"), os.DirFS(filepath.Join(directory, leader))); err != nil {
				t.Fatal(err)
			}
			objects, err := c.blobs.List(t.Context(), "")
			for _, object := range objects {
				content, getErr := c.blobs.Get(t.Context(), object.Key, 1<<30)
				name := filepath.Join(dir, "store", filepath.FromSlash(object.Key))
				err = errors.Join(err, getErr, os.MkdirAll(filepath.Dir(name), 0o750), os.WriteFile(name, content, 0o600))
			}
			if err != nil {
				t.Fatal(err)
			}
		})
		for name, content := range map[string]string{"digest": run.Steps[1].Outputs["digest"], "outcome": c.finishFormat6Work()} {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
				t.Fatal(err)
			}
		}
	})
}
