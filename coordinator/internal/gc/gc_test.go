package gc

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
)

const (
	day  = 24 * time.Hour
	keep = 30 * day
)

// fakeCluster implements Cluster with a state and an archive that the test sets directly.
type fakeCluster struct {
	t     testing.TB
	store blob.Store
	*Collector
	state   *weirv1.ClusterState
	batches []*weirv1.RunBatch // oldest first
	// lost and notDurable are returned by ScanArchive and AwaitDurable.
	lost, notDurable error
}

// newFakeCluster returns a cluster with one run in its state, number 1.
func newFakeCluster(t testing.TB, url string) *fakeCluster {
	store, err := blob.Open(t.Context(), url)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { store.Close() })
	w := &fakeCluster{t: t, store: store, state: &weirv1.ClusterState{LastRunNumber: 100, Archive: new(weirv1.RunArchive)}}
	w.state.Runs = append(w.state.Runs, runOf(1, ""))
	w.Collector = New(store, w, keep, slog.New(slog.DiscardHandler))
	return w
}

func (w *fakeCluster) State(context.Context) (*weirv1.ClusterState, error) {
	return proto.CloneOf(w.state), nil
}
func (w *fakeCluster) AwaitDurable(context.Context) error { return w.notDurable }
func (w *fakeCluster) Quotas() map[string]uint64          { return w.state.Store.GetQuotas() }

func (w *fakeCluster) ScanArchive(_ context.Context, _ *weirv1.RunArchive, visit func(*weirv1.RunBatch) error) error {
	for _, batch := range slices.Backward(w.batches) {
		if err := visit(batch); err != nil {
			return err
		}
	}
	return w.lost
}

func runID(number uint64) string { return fmt.Sprintf("%026d", number) }

func runOf(number uint64, team string, digests ...string) *weirv1.Run {
	return &weirv1.Run{
		Id: runID(number), Number: number, Team: team, SubmittedAt: timestamppb.Now(), EndedAt: timestamppb.Now(),
		Inputs: map[string]string{"files": strings.Join(digests, " ")},
	}
}

func (w *fakeCluster) archive(run *weirv1.Run) {
	w.batches = append(w.batches, &weirv1.RunBatch{Records: []*weirv1.RunRecord{{Run: run}}})
}

func (w *fakeCluster) remove(run *weirv1.Run) {
	tombstone, err := Tombstone(w.t.Context(), w.store, run)
	if err != nil {
		w.t.Fatal(err)
	}
	tombstone.RemovedAt = timestamppb.Now()
	w.batches = append(w.batches, &weirv1.RunBatch{Removed: []*weirv1.RemovedRun{tombstone}})
}

func (w *fakeCluster) write(key, content string) {
	if err := w.store.PutUnsynced(w.t.Context(), key, []byte(content)); err != nil {
		w.t.Fatal(err)
	}
}

// put stores incompressible content.
func (w *fakeCluster) put(seed byte, size int, needs ...string) string {
	content := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{seed}).Read(content)
	return w.putContent(content, needs...)
}

func (w *fakeCluster) putContent(content []byte, needs ...string) string {
	ref, err := cas.New(w.store).Put(w.t.Context(), content, needs...)
	if err != nil {
		w.t.Fatal(err)
	}
	return ref.Digest
}

func (w *fakeCluster) run(mode Mode) *Report {
	w.t.Helper()
	report, err := w.pass(w.t.Context(), mode)
	if err != nil {
		w.t.Fatal(err)
	}
	return report
}

func (w *fakeCluster) has(key string) bool {
	_, err := blob.Stat(w.t.Context(), w.store, key)
	return err == nil
}

// checkKept checks that objects are intact if kept is set, and deleted otherwise.
func (w *fakeCluster) checkKept(kept bool, digests map[string]string) {
	w.t.Helper()
	for name, digest := range digests {
		if err := cas.New(w.store).Verify(w.t.Context(), digest); kept && err != nil {
			w.t.Errorf("%s: %v", name, err)
		} else if !kept && w.has(cas.Prefix+digest) {
			w.t.Errorf("%s was not deleted", name)
		}
	}
}

func TestEveryPrefixHasARule(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFakeCluster(t, "mem://")
		earlierCluster := "points/" + runID(50) + "/train/1"
		w.write(earlierCluster, "x")
		time.Sleep(time.Hour)
		w.state.Runs[0] = runOf(1, "")
		w.archive(runOf(2, ""))
		w.archive(runOf(3, ""))
		w.remove(runOf(3, ""))
		w.state.Models = []*weirv1.ModelVersion{{Model: "m", Prefix: "models/m/registered", RunId: runID(5)}}
		w.state.Deployments = []*weirv1.Deployment{{Name: "up", Earlier: []*weirv1.ServedVersion{{Prefix: "models/m/rollback"}}}}
		w.state.Pools = []*weirv1.Deployment{{Pool: "shared"}}
		kept := []string{
			"audit/1.jsonl", "raft/log/1", "runs/1-a", "removed/3", "mlflow/experiments/1/1", "holders/a/team", "trials/1/sums/1",
			"traffic/1/1", "engine/n/1", "letters/job/1", "cluster/c1/mark", "somebody/else", "top", "objects/README", "logs/notes",
			"logs/not-a-run/a/b", "artifacts/m-1/file", "models/m/registered/model.json", "models/m/rollback/model.json", "models/README",
			"logs/deployment/up/1/a", "logs/pool/shared/1/a", "trainings/101/train/1/model.json", "trainings/x/y",
			"checkpoints/" + runID(5) + "/train/a",                   // lost, but the state names it
			"models/m/again/model.json", "logs/" + runID(6) + "/old", // their directories get a recent key
		}
		deleted := []string{
			"models/m/removed/model.json", "models/m/removed/weights", "models/m/failed/weights", "logs/deployment/gone/1/a",
			"logs/pool/gone/1/a", "requests/up/1", "results/a", "profiles/1/a", "check/a", "cluster/checks/a",
		}
		for number, list := range map[uint64]*[]string{1: &kept, 2: &kept, 3: &deleted, 4: &deleted} {
			for _, prefix := range runPrefixes {
				*list = append(*list, prefix+"/"+runID(number)+"/step/a")
			}
			*list = append(*list, fmt.Sprintf("trainings/%d/train/1/model.json", number))
		}
		for _, key := range slices.Concat(kept, deleted) {
			w.write(key, "x")
		}
		time.Sleep(MinAge - time.Minute)
		if report := w.run(Prune); report.GarbageObjects > 0 {
			t.Fatalf("deleted within the grace period: %v", report.Garbage)
		}
		time.Sleep(keep)
		recent := []string{"models/m/again/weights", "logs/" + runID(6) + "/new", "results/b", "requests/up/2"}
		for _, key := range recent {
			w.write(key, "x")
		}
		if report := w.run(DryRun); report.GarbageObjects != uint64(len(deleted)) || !w.has(deleted[0]) {
			t.Errorf("a dry run found %d of %d keys, or deleted one: %v", report.GarbageObjects, len(deleted), report.Garbage)
		}
		w.run(Prune)
		for _, key := range slices.Concat(kept, recent, []string{earlierCluster}) {
			if !w.has(key) {
				t.Errorf("%s was deleted", key)
			}
		}
		for _, key := range deleted {
			if w.has(key) {
				t.Errorf("%s was kept", key)
			}
		}
	})
}

func TestObjectsStayWhileReferenced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const small, large, chunked = 100, smallBytes + 1, cas.ChunkBytes + 100
		w := newFakeCluster(t, "mem://")
		kept := map[string]string{
			"state": w.put(1, chunked), "archived run": w.put(2, large), "record of an expired run": w.put(3, small),
			"spared run": w.put(4, large), "artifact": w.put(5, large), "needed by a value": w.put(6, small),
			"named in a value": w.put(7, small), "graph of a training job": w.put(8, small), "layout": w.put(9, small),
			"file of a model": w.put(10, small), "uploaded again": w.put(11, chunked), "shared with a removed run": w.put(12, large),
		}
		deleted := map[string]string{
			"small": w.put(20, small), "large": w.put(21, large), "chunked": w.put(22, chunked), "file of an expired run": w.put(23, large),
			// If the list survived, a client would consider the file stored and not upload it again.
			"chunked file of an expired run": w.put(24, chunked),
		}
		value := w.putContent([]byte(`{"network":"`+kept["named in a value"]+`"}`), kept["needed by a value"])
		w.state.Versions = []*weirv1.NamedVersion{{Value: value}}
		w.state.Runs[0] = runOf(1, "", kept["state"], kept["shared with a removed run"])
		w.archive(runOf(2, "a", kept["record of an expired run"], deleted["file of an expired run"], deleted["chunked file of an expired run"]))
		w.archive(runOf(3, "a", kept["spared run"]))
		w.remove(runOf(5, "b", kept["shared with a removed run"]))
		w.write("artifacts/m-1/f/=="+kept["artifact"]+"-1", "")
		w.write("trainings/1/train/1/model.json", kept["graph of a training job"])
		w.write("checkpoints/"+runID(1)+"/train/programs/a/layout.json", kept["layout"])
		w.write("models/m/a/model.json", kept["file of a model"])
		w.state.Models = []*weirv1.ModelVersion{{Prefix: "models/m/a"}}
		time.Sleep(keep + day)
		w.state.Archive = &weirv1.RunArchive{SweptUntil: timestamppb.New(time.Now().Add(-keep)), Spared: []string{runID(3)}}
		w.archive(runOf(4, "b", kept["archived run"]))
		if _, err := cas.New(w.store).Missing(t.Context(), []string{kept["uploaded again"]}); err != nil {
			t.Fatal(err)
		}
		w.run(Measure) // The later passes use what the earlier ones have read.
		found := w.run(DryRun).GarbageObjects
		if report := w.run(Prune); report.GarbageObjects != 9 || found != 9 { // A chunked file is a list and two chunks.
			t.Errorf("found %d and deleted %d objects, want 9", found, report.GarbageObjects)
		}
		w.checkKept(true, kept)
		w.checkKept(false, deleted)
	})
}

func TestFilesOfRemovedRunAreDeletedSooner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFakeCluster(t, "mem://")
		own, logged, upload := w.put(1, cas.ChunkBytes+1), w.put(2, 10), w.put(3, 10)
		run := runOf(2, "", own)
		run.Logged = new(weirv1.Logged)
		w.write("artifacts/"+run.Id+"/f/=="+logged+"-10", "")
		w.archive(run)
		w.remove(run)
		if err := Purge(t.Context(), w.store, w.batches[1].Removed[0]); err != nil {
			t.Fatal(err)
		}
		if report := w.run(Prune); report.GarbageObjects > 0 || report.Teams["default"].bytes() > 0 {
			t.Errorf("recent files are deleted or still charged: %v, %v", report.Garbage, report.Teams["default"])
		}
		time.Sleep(MinAge + time.Minute)
		w.run(Prune)
		if left, _ := w.store.List(t.Context(), cas.Prefix); len(left) != 1 || left[0].Key != cas.Prefix+upload {
			t.Errorf("left: %v, want only the unrelated upload", left)
		}
	})
}

// For any reference graph, exactly the unreachable objects are deleted.
func TestRandomGraphs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for seed := range uint64(40) {
			random, w := rand.New(rand.NewPCG(seed, 1)), newFakeCluster(t, "mem://")
			var digests []string
			needs, reachable := make(map[string][]string), make(map[string]bool)
			for i := range 1 + random.IntN(15) {
				var deps []string
				for range min(i, random.IntN(3)) {
					deps = append(deps, digests[random.IntN(i)])
				}
				digests = append(digests, w.put(byte(i), 20, deps...))
				needs[digests[i]] = deps
			}
			for i := range uint64(random.IntN(4)) {
				root := digests[random.IntN(len(digests))]
				reachable[root] = true
				w.archive(runOf(2+i, fmt.Sprint("team", i), root))
			}
			time.Sleep(keep + day)
			w.run(Prune)
			for _, digest := range slices.Backward(digests) { // An object references only earlier ones.
				for _, needed := range needs[digest] {
					reachable[needed] = reachable[needed] || reachable[digest]
				}
				if w.has(cas.Prefix+digest) != reachable[digest] {
					t.Fatalf("seed %d: object %s: reachable %v", seed, digest, reachable[digest])
				}
			}
		}
	})
}

// hookedStore calls a hook before each Stat and Get. It hides the Walk and Stat methods of the wrapped store.
type hookedStore struct {
	blob.Store
	stat func(key string)
	get  func(ctx context.Context, key string) error
}

func (h hookedStore) Stat(ctx context.Context, key string) (blob.Object, error) {
	if h.stat != nil {
		h.stat(key)
	}
	return blob.Stat(ctx, h.Store, key)
}

func (h hookedStore) Get(ctx context.Context, key string, limit int64) ([]byte, error) {
	if h.get != nil {
		if err := h.get(ctx, key); err != nil {
			return nil, err
		}
	}
	return h.Store.Get(ctx, key, limit)
}

func TestUploadDuringAPassIsKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFakeCluster(t, "mem://")
		files := map[string]string{"chunked": w.put(1, cas.ChunkBytes+1), "small": w.put(2, 10)}
		time.Sleep(keep + day)
		w.Collector.store = hookedStore{Store: w.store, stat: func(key string) {
			if key == cas.Prefix+files["chunked"] || key == cas.Prefix+files["small"] {
				_, _ = w.store.Touch(t.Context(), key) // A client touches the object just after it was listed.
			}
		}}
		w.run(Prune)
		w.checkKept(true, files)
	})
}

func TestNothingIsDeletedWhenUnsafe(t *testing.T) {
	failure := errors.New("injected")
	for name, disturb := range map[string]func(w *fakeCluster){
		"a batch of the archive is lost": func(w *fakeCluster) { w.lost = failure },
		"the log is not in the store":    func(w *fakeCluster) { w.notDurable = failure },
		"files are kept forever":         func(w *fakeCluster) { w.keep = -1 },
		"a referenced object is unreadable": func(w *fakeCluster) {
			w.state.Runs[0] = runOf(1, "", w.put(2, 10))
			w.Collector.store = hookedStore{Store: w.store, get: func(context.Context, string) error { return failure }}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newFakeCluster(t, "mem://")
				digest := w.put(1, smallBytes+1)
				time.Sleep(keep + day)
				disturb(w)
				_, _ = w.pass(t.Context(), Prune)
				w.checkKept(true, map[string]string{"garbage": digest})
			})
		})
	}
}

func (w *fakeCluster) start(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { w.Run(ctx) })
	t.Cleanup(func() { cancel(); running.Wait() })
	synctest.Wait()
}

func TestQuotaCountsWhatATeamRetains(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFakeCluster(t, "mem://")
		shared := w.put(1, 1000)
		stored, _ := blob.Stat(t.Context(), w.store, cas.Prefix+shared)
		first := runOf(2, "a", shared)
		w.archive(first)
		w.archive(runOf(3, "b", shared))
		w.write("logs/"+first.Id+"/s/1", strings.Repeat("x", 2048))
		w.write("mlflow/teams/b/models/m-1/1", "{}")
		w.write("artifacts/m-1/f/=="+shared+"-1000", "")
		w.state.Store = &weirv1.StoreState{Quotas: map[string]uint64{"a": 2048, "b": 2048}}
		w.start(t)
		if teams := w.Latest().Teams; teams["a"].Bytes != uint64(2048+stored.Bytes) || teams["b"].Bytes != uint64(stored.Bytes) || teams["b"].Objects != 2 {
			t.Errorf("a has %v, b has %v", teams["a"], teams["b"])
		}
		if err := w.CheckQuota(t.Context(), "a"); err == nil || !strings.Contains(err.Error(), "'weir run rm' (run 2 has 3.0 KiB)") {
			t.Errorf("over the quota: %v", err)
		}
		w.remove(first)
		for _, team := range []string{"a", "b", "unlimited"} {
			if err := w.CheckQuota(t.Context(), team); err != nil {
				t.Error(err)
			}
		}
	})
}

func TestSlowPassOutlivesItsCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFakeCluster(t, "mem://")
		for i := range 12 {
			w.put(byte(i), 10)
		}
		w.Collector.store = hookedStore{Store: w.store, get: func(context.Context, string) error { time.Sleep(time.Second); return nil }}
		w.start(t)
		for range 5 {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			report, err := w.Do(ctx, DryRun)
			if cancel(); err == nil && report.Shares[0].Objects == 12 {
				time.Sleep(time.Second) // A probe may be in flight.
				return
			}
		}
		t.Error("a pass of 12 s never completes for a client that retries every 5 s")
	})
}

func TestUnresponsiveStoreIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFakeCluster(t, "mem://")
		w.Collector.store = hookedStore{Store: w.store, get: func(ctx context.Context, _ string) error { <-ctx.Done(); return ctx.Err() }}
		w.start(t)
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if _, err := w.Do(ctx, DryRun); !errors.Is(err, ErrUnavailable) {
			t.Errorf("got %v", err)
		}
	})
}

func TestReportIsBounded(t *testing.T) {
	const runs = 3 * maxListed
	tally := newTally()
	for i := range runs {
		tally.addKey(blob.Object{Key: fmt.Sprintf("logs/%d/a", i), Bytes: int64(i)})
		tally.addGarbage("a", 1, 1, time.Time{})
	}
	report, objects := tally.report(), uint64(0)
	for _, share := range report.Shares {
		objects += share.Objects
	}
	if len(report.Shares) != maxListed+1 || objects != runs || report.Shares[1].Bytes != runs-1 || len(report.Garbage) != maxListed || report.GarbageObjects != runs {
		t.Errorf("%d shares with %d objects, %d of %d garbage listed", len(report.Shares), objects, len(report.Garbage), report.GarbageObjects)
	}
}
