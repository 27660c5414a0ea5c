package shareddir

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/checkpoint/command"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
)

// meteredStore counts the bytes that are read, and can fail the writes of files.
type meteredStore struct {
	blob.Store
	read, writes atomic.Int64
	isFull       atomic.Bool
}

func (s *meteredStore) Get(ctx context.Context, key string, limit int64) ([]byte, error) {
	content, err := s.Store.Get(ctx, key, limit)
	s.read.Add(int64(len(content)))
	return content, err
}

func (s *meteredStore) Put(ctx context.Context, key string, content []byte) error {
	if s.isFull.Load() {
		return errors.Join(s.Store.Put(ctx, key, content), errors.New("no space left"))
	}
	if strings.Contains(key, "/files/") {
		s.writes.Add(1)
	}
	return s.Store.Put(ctx, key, content)
}

func (g *gang) requestInBackground(rank int, step uint64) {
	check(g.t, g.ranks[rank].writeJSON(g.ranks[rank].requestPath(uint32(rank)), request{Step: step, Background: true}))
}

// fetch requests the share of a script's rank on the machine of a member, and returns the failure.
func (g *gang) fetch(member, rank int) string {
	path := filepath.Join(g.ranks[member].path(commitsDir), fmt.Sprint(fetchPrefix, rank))
	check(g.t, os.WriteFile(path, nil, 0o600))
	g.await("the share is fetched", func() bool { _, err := os.Stat(path); return err != nil })
	failure, _ := os.ReadFile(path + ".error")
	return string(failure)
}

func TestMachineDownloadsOnlyTheSharesThatItsRanksRequest(t *testing.T) {
	t.Parallel()
	store := &meteredStore{Store: newStore(t)}
	g := startGang(t, store, 1, nil, 0, 1)
	g.write(0, ".weir/ranks/1/kept", "a")
	g.write(1, ".weir/ranks/10/kept", "b")
	g.write(1, ".weir/ranks/10/old", "c")

	g = startGang(t, store, 2, []*weirv1.Checkpoint{g.commit(1)}, 0, 1)
	if failure := g.fetch(1, 1) + g.fetch(0, 10); failure != "" { // The launcher has swapped the ranks.
		t.Fatal(failure)
	}
	if got := describe(t, g.path(1, ".weir/ranks")); got != "1/ 1/kept=a" {
		t.Errorf("the machine has %q", got)
	}
	store.writes.Store(0)
	check(t, os.Remove(g.path(0, ".weir/ranks/10/old")))
	g.want(g.commit(2), ".weir/ .weir/ranks/ .weir/ranks/1/ .weir/ranks/1/kept=a .weir/ranks/10/ .weir/ranks/10/kept=b")
	if n := store.writes.Load(); n > 0 {
		t.Errorf("%d chunks of unchanged packs were stored again", n)
	}
}

func TestAllMachinesSkipACheckpointWithADamagedShare(t *testing.T) {
	t.Parallel()
	g := startGang(t, newStore(t), 1, nil, 0, 1)
	g.write(1, ".weir/ranks/1/changing", "first")
	first := g.commit(1)
	g.write(1, ".weir/ranks/1/changing", "second")
	saved := []*weirv1.Checkpoint{g.commit(2), first}
	for _, o := range must(g.store.List(t.Context(), "")) {
		if strings.HasSuffix(o.Key, cas.Digest([]byte("second"))) {
			check(t, g.store.Put(t.Context(), o.Key, []byte("{\"bytes\":6}\nsecund")))
		}
	}
	if failure := startGang(t, g.store, 2, saved, 0, 1).fetch(1, 1); !strings.Contains(failure, "the next start skips it") {
		t.Fatalf("the failure is %q", failure)
	}
	for rank, d := range startGang(t, g.store, 3, saved, 0, 1).ranks {
		if d.restored != first {
			t.Errorf("rank %d resumes from %v", rank, d.restored)
		}
	}
}

func TestBackgroundCommitReportsAFullStoreAndOmitsOtherFiles(t *testing.T) {
	t.Parallel()
	store := &meteredStore{Store: newStore(t)}
	store.isFull.Store(true)
	g := startGang(t, store, 1, nil, 0)
	g.write(0, command.ShareOf(0)+"/index", "state")
	g.write(0, "unfinished", "x")
	g.requestInBackground(0, 1)
	g.await("the problem is reported", g.ranks[0].hasProblem)
	store.isFull.Store(false)
	g.awaitRelease()
	g.want(g.next(), ".weir/ .weir/ranks/ .weir/ranks/0/ .weir/ranks/0/index=state")
	if g.ranks[0].hasProblem() {
		t.Error("the problem has outlasted its commit")
	}
	if left := must(store.List(t.Context(), "checkpoints/r/train/files/")); len(left) != 2 {
		t.Errorf("the store has %v, want only a list and its chunk", left)
	}
}

func TestBackgroundCommitOutlivesTheCrashOfItsScript(t *testing.T) {
	t.Parallel()
	g := startGang(t, newStore(t), 1, nil, 0)
	g.write(0, command.ShareOf(0)+"/index", "state")
	g.requestInBackground(0, 7)
	g.exit(0, Failed)
	if len(g.saved) != 1 {
		t.Errorf("%d checkpoints were stored", len(g.saved))
	}
}
