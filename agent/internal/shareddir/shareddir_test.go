package shareddir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/checkpoint/command"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/host/uid"
	"github.com/weir-ml/weir/internal/test/edit"
)

// gang is one start of a gang whose ranks are played by the test.
type gang struct {
	t     *testing.T
	store blob.Store
	ranks []*Dir
	stops []func(Outcome)
	saved chan *weirv1.Checkpoint
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newStore(t *testing.T) blob.Store { return must(blob.Open(t.Context(), "mem://")) }

// startGang starts a rank on each of the given machines, which are numbered from 0.
func startGang(t *testing.T, store blob.Store, started uint32, saved []*weirv1.Checkpoint, machines ...int) *gang {
	g := &gang{t: t, store: store, saved: make(chan *weirv1.Checkpoint, 100)}
	var roots []string
	for range slices.Max(machines) + 1 {
		roots = append(roots, t.TempDir())
	}
	location := command.Location{Step: "r/train", Try: 1, Started: started, Version: 1}
	if len(saved) > 0 {
		location.Version = saved[0].Version + 1
	}
	for rank, machine := range machines {
		d, err := Open(t.Context(), Config{
			Root: roots[machine], Store: store, Location: location, Rank: uint32(rank), Size: uint32(len(machines)), Saved: saved,
			Log: t.Output(), OnCheckpoint: func(c *weirv1.Checkpoint) { g.saved <- c },
		})
		check(t, err)
		g.ranks, g.stops = append(g.ranks, d), append(g.stops, d.Start())
	}
	t.Cleanup(func() {
		for rank := range g.ranks {
			g.exit(rank, Succeeded)
		}
		for _, root := range roots {
			if left := must(os.ReadDir(root)); len(left) > 0 {
				t.Errorf("%v was left behind", left)
			}
		}
	})
	return g
}

func (g *gang) exit(rank int, outcome Outcome) {
	if stop := g.stops[rank]; stop != nil {
		stop(outcome)
		g.ranks[rank].Close()
		g.stops[rank] = nil
	}
}

func (g *gang) path(rank int, name string) string {
	return filepath.Join(g.ranks[rank].path(checkpointsDir), name)
}

func (g *gang) write(rank int, name, content string) {
	check(g.t, os.MkdirAll(filepath.Dir(g.path(rank, name)), 0o755))
	check(g.t, os.WriteFile(g.path(rank, name), []byte(content), 0o644))
}

func (g *gang) request(rank int, step uint64) {
	check(g.t, g.ranks[rank].writeJSON(g.ranks[rank].requestPath(uint32(rank)), request{Step: step}))
}

func (g *gang) await(what string, done func() bool) {
	g.t.Helper()
	for deadline := time.Now().Add(time.Minute); !done(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(deadline) {
			g.t.Fatalf("timed out waiting until %s", what)
		}
	}
}

func (g *gang) isWaiting(rank int) bool {
	_, err := os.Stat(g.ranks[rank].requestPath(uint32(rank)))
	return err == nil
}

func (g *gang) awaitRelease() {
	for rank := range g.ranks {
		g.await("the commit returns", func() bool { return !g.isWaiting(rank) })
	}
}

func (g *gang) commit(step uint64) *weirv1.Checkpoint {
	for rank := range g.ranks {
		g.request(rank, step)
	}
	g.awaitRelease()
	return g.next()
}

func (g *gang) next() *weirv1.Checkpoint {
	g.await("a checkpoint is stored", func() bool { return len(g.saved) > 0 })
	return <-g.saved
}

// describe lists a directory as "dir/ file=content link->target".
func describe(t *testing.T, dir string) string {
	var words []string
	check(t, fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		path := filepath.Join(dir, name)
		switch {
		case err != nil || name == ".":
		case entry.IsDir():
			words = append(words, name+"/")
		case entry.Type().IsRegular():
			words = append(words, name+"="+string(must(os.ReadFile(path))))
		default:
			words = append(words, name+"->"+must(os.Readlink(path)))
		}
		return err
	}))
	return strings.Join(words, " ")
}

func (g *gang) want(c *weirv1.Checkpoint, want string) {
	g.t.Helper()
	dir := g.t.TempDir()
	_, _, err := command.Fetch(g.t.Context(), g.store, []*weirv1.Checkpoint{c}, dir)
	check(g.t, err)
	if got := describe(g.t, dir); got != want {
		g.t.Errorf("checkpoint %d has %q, want %q", c.Version, got, want)
	}
}

func TestUnionIsRestoredOnEveryMachineAtAnotherSize(t *testing.T) {
	t.Parallel()
	g := startGang(t, newStore(t), 1, nil, 0, 0, 1)
	for rank := range 3 {
		g.write(rank, fmt.Sprint("10/shard", rank), fmt.Sprint(rank))
	}
	g.write(0, "10/.metadata", "")
	check(t, os.Symlink("10", g.path(0, "last")))
	modified := time.Unix(1e9, 0)
	check(t, os.Chtimes(g.path(2, "10/shard2"), modified, modified))
	first := g.commit(10)
	g.write(2, "10/shard2", "torn") // after the commit

	const want = "10/ 10/.metadata= 10/shard0=0 10/shard1=1 10/shard2=2 last->10"
	next := startGang(t, g.store, 2, []*weirv1.Checkpoint{first}, 0, 1)
	for rank, d := range next.ranks {
		if got := describe(t, next.path(rank, "")); got != want {
			t.Errorf("rank %d finds %q", rank, got)
		}
		if got := must(os.Stat(next.path(rank, "10/shard2"))).ModTime(); !got.Equal(modified) {
			t.Errorf("rank %d finds the modification time %v", rank, got)
		}
		if !slices.Contains(d.Environment(), "WEIR_COMMITTED_STEP=10") {
			t.Errorf("rank %d has the environment %v", rank, d.Environment())
		}
	}
	check(t, os.Remove(next.path(1, "10/shard0")))
	next.want(next.commit(11), edit.First(want, " 10/shard0=0", ""))
	next.want(next.commit(12), edit.First(want, " 10/shard0=0", "")) // Machine 0 still has its copy.
}

func TestCommitWaitsForAllRanks(t *testing.T) {
	t.Parallel()
	g := startGang(t, newStore(t), 1, nil, 0, 0, 1)
	g.write(0, "a", "0")
	g.write(1, "b", "half")
	g.request(0, 5)
	g.request(2, 5)
	g.await("both machines have published", func() bool {
		var waiting int
		for _, o := range must(g.store.List(t.Context(), g.ranks[0].key(partsDir))) {
			var p part
			_ = g.ranks[0].get(t.Context(), o.Key, &p) // it may have been replaced
			waiting += len(p.Waiting)
		}
		return waiting == 2
	})
	g.write(1, "b", "whole")
	g.request(1, 5)
	g.awaitRelease()
	c := g.next()
	g.want(c, "a=0 b=whole")
	if c.Version != 1 || c.GetCommittedStep() != 5 {
		t.Errorf("checkpoint = %v", c)
	}

	for rank, step := range []uint64{6, 6, 7} {
		g.request(rank, step)
	}
	g.awaitRelease()
	for rank, d := range g.ranks {
		if got := must(os.ReadFile(d.requestPath(uint32(rank)) + ".error")); !strings.Contains(string(got), "rank 2 commits step 7") || len(g.saved) > 0 {
			t.Errorf("rank %d got %s, and %d checkpoints were stored", rank, got, len(g.saved))
		}
	}
}

func TestQuietDirectoriesAreStoredAfterThePublisherExits(t *testing.T) {
	t.Parallel()
	g := startGang(t, newStore(t), 1, nil, 0, 1, 1)
	g.write(0, "same", "zero")
	g.write(1, "same", "one")
	g.want(g.next(), "same=zero")
	g.exit(1, Succeeded)
	g.write(2, "late", "2")
	g.want(g.next(), "late=2 same=zero")

	g.write(0, "last", "0")
	g.exit(0, Stopped)
	g.want(g.next(), "last=0 late=2 same=zero")
	if note := g.ranks[0].Note(); !strings.Contains(note, "$WEIR_CHECKPOINTS/same") {
		t.Errorf("note = %q", note)
	}
}

func TestSweepKeepsOneCopyOfRetainedFiles(t *testing.T) {
	t.Parallel()
	g := startGang(t, newStore(t), 1, nil, 0, 1)
	g.write(0, "unchanged", "u")
	var saved []*weirv1.Checkpoint
	for step := range 3 {
		g.write(0, fmt.Sprint(step, "/config"), "c")
		g.write(1, fmt.Sprint(step, "/shard"), fmt.Sprint(step))
		check(t, os.RemoveAll(g.path(0, fmt.Sprint(step-1))))
		saved = append(saved, g.commit(uint64(step)))
	}
	inFlight := command.Upload{Try: 1, Started: 1, Writer: 1, Seq: 1000}
	must(inFlight.Put(t.Context(), g.store, "r/train", strings.NewReader("next")))
	must(command.Sweep(t.Context(), g.store, "r/train", saved[1:2])) // The list is older than the last commit.
	g.want(saved[1], "1/ 1/config=c 1/shard=1 unchanged=u")
	must(command.Sweep(t.Context(), g.store, "r/train", saved[2:]))
	g.want(saved[2], "2/ 2/config=c 2/shard=2 unchanged=u")
	if files := must(g.store.List(t.Context(), "checkpoints/r/train/files/")); len(files) != 4 {
		t.Errorf("want three files and the upload in progress, got %v", files)
	}
	if listed := must(command.List(t.Context(), g.store, "r/train")); len(listed) != 1 || listed[0].String() != saved[2].String() {
		t.Errorf("a restore would find %v", listed)
	}
}

func TestDamagedCheckpointFallsBackToThePreviousOne(t *testing.T) {
	t.Parallel()
	g := startGang(t, newStore(t), 1, nil, 0)
	g.write(0, "state", "1")
	first := g.commit(1)
	g.write(0, "state", "2")
	g.write(0, "other", "x")
	second := g.commit(2)
	digest := must(command.ReadTree(t.Context(), g.store, second.Manifest)).Entries["state"].Digest
	for _, o := range must(g.store.List(t.Context(), "checkpoints/")) {
		if strings.HasSuffix(o.Key, digest) {
			check(t, g.store.Delete(t.Context(), o.Key))
		}
	}
	next := startGang(t, g.store, 2, []*weirv1.Checkpoint{second, first}, 0, 0)
	if got := describe(t, next.path(1, "")); got != "state=1" || !slices.Contains(next.ranks[1].Environment(), "WEIR_COMMITTED_STEP=1") {
		t.Errorf("found %q with %v", got, next.ranks[1].Environment())
	}
}

func TestDirectoriesOfCrashedAgentsAreRemoved(t *testing.T) {
	t.Parallel()
	cfg := Config{Root: t.TempDir(), Store: newStore(t), Location: command.Location{Step: "old/train"}, Size: 1}
	for _, step := range []string{"old/train", "new/train"} {
		cfg.Location.Step = step
		d := must(Open(t.Context(), cfg))
		check(t, os.WriteFile(filepath.Join(d.path(checkpointsDir), "stale"), nil, 0o600))
		unlock(d.members)
	}
	d := must(Open(t.Context(), cfg))
	defer d.Close()
	if bases, files := must(os.ReadDir(cfg.Root)), describe(t, d.path(checkpointsDir)); len(bases) != 1 || files != "" {
		t.Errorf("found %v with %q", bases, files)
	}
}

func TestDirectoryOfAnEarlierUserOfTheRunIsRemoved(t *testing.T) {
	t.Parallel()
	if !uid.CanSwitch() {
		t.Skip("per-run users need root")
	}
	root := t.TempDir()
	check(t, errors.Join(os.Chmod(filepath.Dir(root), 0o755), os.Chmod(root, fs.ModeSticky|0o777)))
	cfg := Config{Root: root, Store: newStore(t), Location: command.Location{Step: "r/train"}, Size: 1, User: &uid.User{ID: uid.DefaultRange.First}}
	if cfg.User.Do(func() error { _, err := os.Stat(root); return err }) != nil {
		t.Skip("other users cannot reach the temporary directory")
	}
	crashed := must(Open(t.Context(), cfg))
	cfg.User = &uid.User{ID: cfg.User.ID + 1}
	if _, err := Open(t.Context(), cfg); err == nil {
		t.Fatal("a directory that another user is using was taken over")
	}
	unlock(crashed.members)
	d, err := Open(t.Context(), cfg)
	check(t, err)
	d.Close()
}

func TestDirectoryThatOthersCanChangeIsRefused(t *testing.T) {
	t.Parallel()
	for name, create := range map[string]func(base string) error{
		"writable": func(base string) error { return errors.Join(os.Mkdir(base, 0o700), os.Chmod(base, 0o777)) },
		"link":     func(base string) error { return os.Symlink(t.TempDir(), base) },
	} {
		cfg := Config{Root: t.TempDir(), Store: newStore(t), Location: command.Location{Step: "r/train"}, Size: 1}
		check(t, create(basePath(cfg.Root, cfg.Location.Step)))
		if _, err := Open(t.Context(), cfg); err == nil || !strings.Contains(err.Error(), "not a private directory") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestRepeatedStartIgnoresTheCommitsOfTheFirst(t *testing.T) {
	t.Parallel()
	lost := startGang(t, newStore(t), 1, nil, 0)
	lost.write(0, "state", "lost")
	lost.commit(1)
	lost.exit(0, Succeeded)

	g := startGang(t, lost.store, 1, nil, 0)
	g.write(0, "state", "new")
	g.want(g.commit(1), "state=new")
}

func TestCommitOfAReplacedDirectoryFails(t *testing.T) {
	t.Parallel()
	g := startGang(t, newStore(t), 1, nil, 0)
	g.commit(1)
	check(t, errors.Join(os.Remove(g.path(0, "")), os.Symlink(t.TempDir(), g.path(0, ""))))
	g.write(0, "state", "elsewhere")
	g.request(0, 2)
	g.awaitRelease()
	if got, _ := os.ReadFile(g.ranks[0].requestPath(0) + ".error"); !strings.Contains(string(got), "no longer a directory") {
		t.Errorf("the commit returned %q", got)
	}
}
