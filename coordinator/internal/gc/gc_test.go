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
	"github.com/weir-ml/weir/serve/feedback"
)

const (
	day           = 24 * time.Hour
	testRetention = 30 * day
)

// fakeCluster implements Cluster with a state and an archive that the test sets directly.
type fakeCluster struct {
	t     testing.TB
	store blob.Store
	*Collector
	state   *weirv1.ClusterState
	batches []*weirv1.RunBatch // oldest first
	// scanErr and durableErr are returned by ScanArchive and AwaitDurable.
	scanErr, durableErr error
	isFull              bool
}

// newFakeCluster returns a cluster with one run in its state, number 1.
func newFakeCluster(t testing.TB, url string) *fakeCluster {
	store, err := blob.Open(t.Context(), url)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { store.Close() })
	c := &fakeCluster{t: t, store: store, state: &weirv1.ClusterState{LastRunNumber: 100, Archive: new(weirv1.RunArchive)}}
	c.state.Runs = append(c.state.Runs, runOf(1, ""))
	c.Collector = New(store, c, testRetention, slog.New(slog.DiscardHandler))
	return c
}

func (c *fakeCluster) State(context.Context) (*weirv1.ClusterState, error) {
	return proto.CloneOf(c.state), nil
}
func (c *fakeCluster) DeletionTime(context.Context) (time.Time, error) { return time.Now(), nil }

func (c *fakeCluster) AwaitDurable(context.Context) error { return c.durableErr }
func (c *fakeCluster) IsStoreFull() bool                  { return c.isFull }
func (c *fakeCluster) Quotas() map[string]uint64          { return c.state.Store.GetQuotas() }

func (c *fakeCluster) ScanArchive(_ context.Context, _ *weirv1.RunArchive, visit func(*weirv1.RunBatch) error) error {
	for _, batch := range slices.Backward(c.batches) {
		if err := visit(batch); err != nil {
			return err
		}
	}
	return c.scanErr
}

func runID(number uint64) string { return fmt.Sprintf("%026d", number) }

func runOf(number uint64, team string, digests ...string) *weirv1.Run {
	return &weirv1.Run{
		Id: runID(number), Number: number, Team: team, SubmittedAt: timestamppb.Now(), EndedAt: timestamppb.Now(),
		Inputs: map[string]string{"files": strings.Join(digests, " ")},
	}
}

func (c *fakeCluster) archive(run *weirv1.Run) {
	c.batches = append(c.batches, &weirv1.RunBatch{Records: []*weirv1.RunRecord{{Run: run}}})
}

func (c *fakeCluster) remove(run *weirv1.Run) {
	tombstone, err := Tombstone(c.t.Context(), c.store, run)
	if err != nil {
		c.t.Fatal(err)
	}
	tombstone.RemovedAt = timestamppb.Now()
	c.batches = append(c.batches, &weirv1.RunBatch{Removed: []*weirv1.RemovedRun{tombstone}})
}

func (c *fakeCluster) write(key, content string) {
	if err := c.store.PutUnsynced(c.t.Context(), key, []byte(content)); err != nil {
		c.t.Fatal(err)
	}
}

// put stores incompressible content.
func (c *fakeCluster) put(seed byte, size int, deps ...string) string {
	content := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{seed}).Read(content)
	return c.putContent(content, deps...)
}

func (c *fakeCluster) putContent(content []byte, needs ...string) string {
	ref, err := cas.New(c.store).Put(c.t.Context(), content, needs...)
	if err != nil {
		c.t.Fatal(err)
	}
	return ref.Digest
}

func (c *fakeCluster) run(mode Mode) *Report {
	c.t.Helper()
	report, err := c.runPass(c.t.Context(), mode)
	if err != nil {
		c.t.Fatal(err)
	}
	return report
}

func (c *fakeCluster) has(key string) bool {
	_, err := blob.Stat(c.t.Context(), c.store, key)
	return err == nil
}

// checkKept checks that objects are intact if wantKept is set, and deleted otherwise.
func (c *fakeCluster) checkKept(wantKept bool, digests map[string]string) {
	c.t.Helper()
	for name, digest := range digests {
		if err := cas.New(c.store).Verify(c.t.Context(), digest); wantKept && err != nil {
			c.t.Errorf("%s: %v", name, err)
		} else if !wantKept && c.has(cas.Prefix+digest) {
			c.t.Errorf("%s was not deleted", name)
		}
	}
}

func TestEveryPrefixHasARule(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "mem://")
		earlierCluster := "points/" + runID(50) + "/train/1"
		c.write(earlierCluster, "x")
		time.Sleep(time.Hour)
		c.state.Runs[0] = runOf(1, "")
		c.archive(runOf(2, ""))
		c.archive(runOf(3, ""))
		c.remove(runOf(3, ""))
		c.state.Models = []*weirv1.ModelVersion{{Model: "m", Prefix: "models/m/registered", RunId: runID(5)}}
		c.state.Deployments = []*weirv1.Deployment{{Name: "up", Earlier: []*weirv1.ServedVersion{{Prefix: "models/m/rollback"}}}}
		c.state.Pools = []*weirv1.Deployment{{Pool: "shared"}}
		kept := []string{
			"audit/1.jsonl", "raft/log/1", "runs/1-a", "removed/3", "mlflow/experiments/1/1", "holders/a/team", "trials/1/sums/1",
			"traffic/1/1", "engine/n/1", "letters/job/1", "cluster/c1/mark", "cluster/identity.k3xq7hbm2a", "somebody/else", "top", "objects/README", "logs/notes",
			"logs/not-a-run/a/b", "artifacts/m-1/file", "models/m/registered/model.json", "models/m/rollback/model.json", "models/README",
			"trainings/101/train/1/model.json", "trainings/x/y",
			"checkpoints/" + runID(5) + "/train/a",                   // lost, but the state names it
			"models/m/again/model.json", "logs/" + runID(6) + "/old", // their directories get a recent key
		}
		deleted := []string{
			"models/m/removed/model.json", "models/m/removed/weights", "models/m/failed/weights", "logs/deployment/gone/1/a",
			"logs/deployment/up/1/a", "logs/pool/shared/1/a", "logs/pool/gone/1/a", "requests/up/1", "results/a", "profiles/1/a", "check/a", "cluster/checks/a",
			"digests/files/a", "decoded/default/unused/000000", "decoded/default/unused/index",
		}
		for number, list := range map[uint64]*[]string{1: &kept, 2: &kept, 3: &deleted, 4: &deleted} {
			for _, prefix := range runPrefixes {
				*list = append(*list, prefix+"/"+runID(number)+"/step/a")
			}
			*list = append(*list, fmt.Sprintf("trainings/%d/train/1/model.json", number))
		}
		for _, key := range slices.Concat(kept, deleted) {
			c.write(key, "x")
		}
		time.Sleep(MinAge - time.Minute)
		if report := c.run(periodic); report.GarbageObjects > 0 {
			t.Fatalf("deleted within the grace period: %v", report.Garbage)
		}
		time.Sleep(testRetention)
		recent := []string{"models/m/again/weights", "logs/" + runID(6) + "/new", "results/b", "requests/up/2", "logs/deployment/up/1/b"}
		for _, key := range recent {
			c.write(key, "x")
		}
		if report := c.run(DryRun); report.GarbageObjects != uint64(len(deleted)) || !c.has(deleted[0]) {
			t.Errorf("a dry run found %d of %d keys, or deleted one: %v", report.GarbageObjects, len(deleted), report.Garbage)
		}
		c.run(Prune)
		for _, key := range slices.Concat(kept, recent, []string{earlierCluster}) {
			if !c.has(key) {
				t.Errorf("%s was deleted", key)
			}
		}
		for _, key := range deleted {
			if c.has(key) {
				t.Errorf("%s was kept", key)
			}
		}
	})
}

func TestObjectsStayWhileReferenced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const small, large, chunked = 100, smallBytes + 1, cas.ChunkBytes + 100
		c := newFakeCluster(t, "mem://")
		kept := map[string]string{
			"state": c.put(1, chunked), "archived run": c.put(2, large), "record of an expired run": c.put(3, small),
			"spared run": c.put(4, large), "artifact": c.put(5, large), "needed by a value": c.put(6, small),
			"named in a value": c.put(7, small), "graph of a training job": c.put(8, small), "layout": c.put(9, small),
			"file of a model": c.put(10, small), "uploaded again": c.put(11, chunked), "shared with a removed run": c.put(12, large),
		}
		deleted := map[string]string{
			"small": c.put(20, small), "large": c.put(21, large), "chunked": c.put(22, chunked), "file of an expired run": c.put(23, large),
			// If the list survived, a client would consider the file stored and not upload it again.
			"chunked file of an expired run": c.put(24, chunked),
		}
		value := c.putContent([]byte(`{"network":"`+kept["named in a value"]+`"}`), kept["needed by a value"])
		c.state.Versions = []*weirv1.NamedVersion{{Value: value}}
		c.state.Runs[0] = runOf(1, "", kept["state"], kept["shared with a removed run"])
		c.archive(runOf(2, "a", kept["record of an expired run"], deleted["file of an expired run"], deleted["chunked file of an expired run"]))
		c.archive(runOf(3, "a", kept["spared run"]))
		c.remove(runOf(5, "b", kept["shared with a removed run"]))
		c.write("artifacts/m-1/f/=="+kept["artifact"]+"-1", "")
		c.write("trainings/1/train/1/model.json", kept["graph of a training job"])
		c.write("checkpoints/"+runID(1)+"/train/programs/a/layout.json", kept["layout"])
		c.write("models/m/a/model.json", kept["file of a model"])
		c.state.Models = []*weirv1.ModelVersion{{Prefix: "models/m/a"}}
		time.Sleep(testRetention + day)
		c.state.Archive = &weirv1.RunArchive{SweptUntil: timestamppb.New(time.Now().Add(-testRetention)), Spared: []string{runID(3)}}
		c.archive(runOf(4, "b", kept["archived run"]))
		if _, err := cas.New(c.store).Missing(t.Context(), []string{kept["uploaded again"]}); err != nil {
			t.Fatal(err)
		}
		c.run(Measure) // The later passes use what the earlier ones have read.
		found := c.run(DryRun).GarbageObjects
		if report := c.run(Prune); report.GarbageObjects != 9 || found != 9 { // A chunked file is a list and two chunks.
			t.Errorf("found %d and deleted %d objects, want 9", found, report.GarbageObjects)
		}
		c.checkKept(true, kept)
		c.checkKept(false, deleted)
	})
}

func TestFilesOfRemovedRunAreDeletedSooner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "mem://")
		own, logged, upload := c.put(1, cas.ChunkBytes+1), c.put(2, 10), c.put(3, 10)
		run := runOf(2, "", own)
		run.Logged = new(weirv1.Logged)
		c.write("artifacts/"+run.Id+"/f/=="+logged+"-10", "")
		c.archive(run)
		c.remove(run)
		if err := Purge(t.Context(), c.store, c.batches[1].Removed[0]); err != nil {
			t.Fatal(err)
		}
		if report := c.run(Prune); report.GarbageObjects > 0 || report.Teams["default"].bytes() > 0 {
			t.Errorf("recent files are deleted or still charged: %v, %v", report.Garbage, report.Teams["default"])
		}
		time.Sleep(MinAge + time.Minute)
		c.run(Prune)
		if remaining, _ := c.store.List(t.Context(), cas.Prefix); len(remaining) != 1 || remaining[0].Key != cas.Prefix+upload {
			t.Errorf("left: %v, want only the unrelated upload", remaining)
		}
	})
}

// For any reference graph, exactly the unreachable objects are deleted.
func TestRandomGraphs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for seed := range uint64(40) {
			random, c := rand.New(rand.NewPCG(seed, 1)), newFakeCluster(t, "mem://")
			var digests []string
			edges, reachable := make(map[string][]string), make(map[string]bool)
			for i := range 1 + random.IntN(15) {
				var deps []string
				for range min(i, random.IntN(3)) {
					deps = append(deps, digests[random.IntN(i)])
				}
				digests = append(digests, c.put(byte(i), 20, deps...))
				edges[digests[i]] = deps
			}
			for i := range uint64(random.IntN(4)) {
				root := digests[random.IntN(len(digests))]
				reachable[root] = true
				c.archive(runOf(2+i, fmt.Sprint("team", i), root))
			}
			time.Sleep(testRetention + day)
			c.run(Prune)
			for _, digest := range slices.Backward(digests) { // An object references only earlier ones.
				for _, dep := range edges[digest] {
					reachable[dep] = reachable[dep] || reachable[digest]
				}
				if c.has(cas.Prefix+digest) != reachable[digest] {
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
		c := newFakeCluster(t, "mem://")
		files := map[string]string{"chunked": c.put(1, cas.ChunkBytes+1), "small": c.put(2, 10)}
		time.Sleep(testRetention + day)
		c.Collector.store = hookedStore{Store: c.store, stat: func(key string) {
			if key == cas.Prefix+files["chunked"] || key == cas.Prefix+files["small"] {
				_, _ = c.store.Touch(t.Context(), key) // A client touches the object just after it was listed.
			}
		}}
		c.run(Prune)
		c.checkKept(true, files)
	})
}

func TestNothingIsDeletedWhenUnsafe(t *testing.T) {
	failure := errors.New("injected")
	for name, injectFault := range map[string]func(c *fakeCluster){
		"a batch of the archive is lost": func(c *fakeCluster) { c.scanErr = failure },
		"the log is not in the store":    func(c *fakeCluster) { c.durableErr = failure },
		"files are kept forever":         func(c *fakeCluster) { c.retention = -1 },
		"a referenced object is unreadable": func(c *fakeCluster) {
			c.state.Runs[0] = runOf(1, "", c.put(2, 10))
			c.Collector.store = hookedStore{Store: c.store, get: func(context.Context, string) error { return failure }}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newFakeCluster(t, "mem://")
				digest := c.put(1, smallBytes+1)
				time.Sleep(testRetention + day)
				injectFault(c)
				_, _ = c.runPass(t.Context(), Prune)
				c.checkKept(true, map[string]string{"garbage": digest})
			})
		})
	}
}

func (c *fakeCluster) start(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { c.Run(ctx) })
	t.Cleanup(func() { cancel(); running.Wait() })
	synctest.Wait()
}

func TestQuotaCountsWhatATeamRetains(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "mem://")
		shared := c.put(1, 1000)
		stored, _ := blob.Stat(t.Context(), c.store, cas.Prefix+shared)
		first := runOf(2, "a", shared)
		c.archive(first)
		c.archive(runOf(3, "b", shared))
		c.write("logs/"+first.Id+"/s/1", strings.Repeat("x", 2048))
		c.write("mlflow/teams/b/models/m-1/1", "{}")
		c.write("artifacts/m-1/f/=="+shared+"-1000", "")
		c.state.Store = &weirv1.StoreState{Quotas: map[string]uint64{"a": 2048, "b": 2048}}
		c.start(t)
		if teams := c.Latest().Teams; teams["a"].Bytes != uint64(2048+stored.Bytes) || teams["b"].Bytes != uint64(stored.Bytes) || teams["b"].Objects != 2 {
			t.Errorf("a has %v, b has %v", teams["a"], teams["b"])
		}
		if err := c.CheckQuota(t.Context(), "a"); err == nil || !strings.Contains(err.Error(), "'weir run rm' (run 2 has 3.0 KiB)") {
			t.Errorf("over the quota: %v", err)
		}
		c.remove(first)
		for _, team := range []string{"a", "b", "unlimited"} {
			if err := c.CheckQuota(t.Context(), team); err != nil {
				t.Error(err)
			}
		}
	})
}

func TestQuotaCountsFeedbackAndTheObjectsOfModels(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "mem://")
		c.state.Deployments = []*weirv1.Deployment{{Name: "shop", Team: "a"}}
		c.state.Models = []*weirv1.ModelVersion{{Model: "m", Prefix: "models/m/1"}}
		c.write(feedback.Dir(feedback.DeploymentID("shop"))+"sums/1", "12345")
		c.write("models/m/1/model.json", fmt.Sprintf(`{"frozen": %q}`, c.put(1, 1000)))
		if teams := c.run(Measure).Teams; teams["a"].Bytes != 5 || teams["default"].Bytes < 1000 {
			t.Errorf("a has %v, default has %v", teams["a"], teams["default"])
		}
	})
}

func TestIntervalOfPassesContinuesAcrossLeaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "mem://")
		c.write("check/a", "x")
		time.Sleep(MinAge + testRetention)
		for hour := range 8 {
			if kept := c.has("check/a"); kept != (hour < 7) {
				t.Errorf("after %d terms of an hour, the garbage exists: %t", hour, kept)
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			New(c.store, c, testRetention, slog.New(slog.DiscardHandler)).Run(ctx)
			cancel()
		}
	})
}

func TestSlowPassOutlivesItsCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "mem://")
		for i := range 12 {
			c.put(byte(i), 10)
		}
		c.Collector.store = hookedStore{Store: c.store, get: func(context.Context, string) error { time.Sleep(time.Second); return nil }}
		c.start(t)
		for range 5 {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			report, err := c.Do(ctx, DryRun)
			cancel()
			if err == nil && report.Shares[0].Objects == 12 {
				time.Sleep(time.Second) // A probe may be in flight.
				return
			}
		}
		t.Error("a pass of 12 s never completes for a client that retries every 5 s")
	})
}

func TestUnresponsiveStoreIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "mem://")
		c.Collector.store = hookedStore{Store: c.store, get: func(ctx context.Context, _ string) error { <-ctx.Done(); return ctx.Err() }}
		c.start(t)
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if _, err := c.Do(ctx, DryRun); !errors.Is(err, ErrUnavailable) {
			t.Errorf("got %v", err)
		}
	})
}

func TestReportIsBounded(t *testing.T) {
	const runs = 3 * maxListed
	tally := newReportBuilder()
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

func TestFullStoreKeepsOnlyWhatMayGetAReference(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "mem://")
		garbage := map[string]string{"of a removed run": c.put(1, 10), "of a failed upload": c.put(2, 10)}
		needed := map[string]string{"of a finished run": c.put(3, 10)}
		c.remove(runOf(2, "", garbage["of a removed run"]))
		c.archive(runOf(3, "", needed["of a finished run"]))
		time.Sleep(time.Hour)
		c.state.Runs = append(c.state.Runs, &weirv1.Run{Id: runID(4), Number: 4, SubmittedAt: timestamppb.Now()})
		needed["of a step that waits for space"] = c.put(4, 10)
		time.Sleep(time.Hour)
		c.run(Prune)
		c.checkKept(true, garbage)
		c.isFull = true
		c.run(Prune)
		c.checkKept(false, garbage)
		c.checkKept(true, needed)
	})
}
