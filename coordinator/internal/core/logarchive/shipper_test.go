package logarchive

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/access"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// leader is a real state machine with a log in memory, and a store that can fail.
type leader struct {
	blob.Store
	t       *testing.T
	key     *Key
	down    atomic.Bool
	deposed bool

	mu        sync.Mutex
	machine   *state.Machine
	log       [][]byte // entry i+1
	compacted uint64
	changed   chan struct{}
}

func newLeader(t *testing.T) *leader {
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	key, err := NewKey("secret")
	if err != nil {
		t.Fatal(err)
	}
	l := &leader{Store: store, t: t, key: key, machine: state.New(), changed: make(chan struct{})}
	l.commitEntries(1)
	return l
}

func (l *leader) Put(ctx context.Context, key string, content []byte) error {
	if l.down.Load() {
		return errors.New("down")
	}
	return l.Store.Put(ctx, key, content)
}

func (l *leader) commit(entry *weirv1.Entry) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	entry.Format, entry.Time = state.Format, timestamppb.Now()
	data, err := proto.Marshal(entry)
	l.log = append(l.log, nil, data) // every other entry is one of Raft's own
	close(l.changed)
	l.changed = make(chan struct{})
	return errors.Join(err, l.machine.Apply(uint64(len(l.log)), entry).Err)
}

func (l *leader) addVersion(value string) {
	version := &weirv1.NamedVersion{Kind: access.KindData, Name: "d", Value: value, Digest: rand.Text()}
	if err := l.commit(&weirv1.Entry{Command: &weirv1.Entry_AddVersion{AddVersion: version}}); err != nil {
		l.t.Fatal(err)
	}
}

// commitEntries commits n entries, far enough apart to be shipped one by one.
func (l *leader) commitEntries(n int) {
	for range n {
		l.addVersion("v")
		time.Sleep(2 * interval)
	}
	synctest.Wait()
}

func (l *leader) head() Head {
	m := l.machine
	return Head{Index: m.Index(), Term: 1, Key: l.key, Archive: m.LogArchive(), Incarnation: 1, NeedsNumbers: m.NeedsNumbers()}
}

func (l *leader) Head() (Head, <-chan struct{}, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.head(), l.changed, nil
}

func (l *leader) Command(index uint64) ([]byte, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if index <= l.compacted {
		return nil, ErrCompacted
	}
	return l.log[index-1], nil
}

func (l *leader) Freeze() (Head, io.WriterTo, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	frozen, err := l.machine.Freeze()
	return l.head(), frozen, err
}

func (l *leader) Barrier(context.Context) error {
	if l.deposed {
		return errors.New("not the leader")
	}
	return nil
}

func (l *leader) Reserve(_ context.Context, r *weirv1.ReserveNumbers) error {
	return l.commit(&weirv1.Entry{Command: &weirv1.Entry_ReserveNumbers{ReserveNumbers: r}})
}

func (l *leader) ship() (stop func()) {
	ctx, cancel := context.WithCancel(l.t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		if err := NewShipper(l, l, slog.New(slog.DiscardHandler)).Run(ctx); err != nil {
			l.t.Error(err)
		}
	})
	stop = func() { cancel(); running.Wait() }
	l.t.Cleanup(stop)
	synctest.Wait()
	return stop
}

func (l *leader) listing() (*Listing, Stream) {
	listing, err := List(l.t.Context(), l)
	if err != nil {
		l.t.Fatal(err)
	}
	stream, err := listing.Select(l.key.Name(), "")
	if err != nil {
		l.t.Fatal(err)
	}
	return listing, stream
}

// replay reports whether the archive yields the leader's state, byte for byte.
func (l *leader) replay() (r Replayed, equal bool) {
	l.t.Helper()
	listing, stream := l.listing()
	m := state.New()
	r, err := Replay(l.t.Context(), l, listing, stream, l.key, m)
	if err != nil {
		l.t.Fatal(err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	got, gotErr := m.Snapshot()
	want, wantErr := l.machine.Snapshot()
	return r, gotErr == nil && wantErr == nil && bytes.Equal(got, want)
}

func (l *leader) wantComplete() {
	l.t.Helper()
	if r, equal := l.replay(); !equal || len(r.Problems) > 0 {
		l.t.Fatalf("the archive differs from the state: %+v", r)
	}
}

func (l *leader) corrupt(o object) {
	if err := l.Put(l.t.Context(), o.Key, []byte{objectFormat, 1, 2, 3}); err != nil {
		l.t.Fatal(err)
	}
}

func TestArchiveStaysBoundedAndSurvivesADamagedSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLeader(t)
		l.ship()
		l.commitEntries(2*snapshotSegments + 10) // more than one block of version numbers, too
		l.wantComplete()
		listing, stream := l.listing()
		if n := len(listing.filter(stream, kindSegment)); n > snapshotSegments+20 || len(listing.reservations) != 1 {
			t.Errorf("%d segments and %d reservations are left", n, len(listing.reservations))
		}
		l.corrupt(listing.filter(stream, kindPart)[keptSnapshots-1])
		if r, equal := l.replay(); !equal || len(r.Problems) != 1 {
			t.Errorf("with a damaged snapshot: equal %v, %+v", equal, r)
		}
	})
}

func TestGapIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLeader(t)
		l.ship()
		l.commitEntries(3)
		listing, stream := l.listing()
		middle := listing.filter(stream, kindSegment)[1]
		l.corrupt(middle)
		want := fmt.Sprintf("entries %d to %d are lost", middle.first, len(l.log))
		if r, _ := l.replay(); r.Index != middle.first-1 || !strings.Contains(strings.Join(r.Problems, "\n"), want) {
			t.Errorf("%+v, want %q", r, want)
		}
	})
}

func TestSnapshotReplacesEntriesCompactedDuringAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLeader(t)
		l.ship()
		l.commitEntries(2)
		l.down.Store(true)
		l.addVersion(strings.Repeat("x", chunkBytes+1)) // The snapshot has two parts.
		l.commitEntries(2)
		l.mu.Lock()
		l.compacted = uint64(len(l.log))
		l.mu.Unlock()
		l.down.Store(false)
		l.commitEntries(2)
		l.wantComplete()
	})
}

func TestTwoWritersAndACleanShutdown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLeader(t)
		stopFirst := l.ship()
		l.addVersion("v")
		time.Sleep(interval / 2)
		stopSecond := l.ship()
		for range 20 { // Their segments overlap.
			l.addVersion("v")
			time.Sleep(interval / 3)
		}
		stopFirst()
		l.addVersion("last")
		stopSecond()
		l.wantComplete()
	})
}

func TestDeletedArchiveIsRebuilt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLeader(t)
		l.ship()
		objects, err := l.List(t.Context(), root)
		for _, o := range objects {
			err = errors.Join(err, l.Delete(t.Context(), o.Key))
		}
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(relistInterval)
		l.commitEntries(1)
		l.wantComplete()
		if listing, _ := l.listing(); len(listing.reservations) != 1 {
			t.Errorf("reservations: %v", listing.reservations)
		}
	})
}

func TestSuperseded(t *testing.T) {
	now := time.Now()
	self, oldKey, newKey := Stream{"a-3-x", "k2"}, Stream{"a-3-x", "k1"}, Stream{"a-3-x", "k3"}
	obsolete := []string{
		self.snapshotKey(10, "s"), self.partKey(10, "s", 0), self.segmentKey(11, 20), oldKey.snapshotKey(5, "s"),
		Stream{"a-1-x", "k2"}.snapshotKey(1, "s"),
	}
	recent := Stream{"a-2-x", "k2"}.snapshotKey(1, "s")
	needed := []string{
		self.snapshotKey(20, "s"), self.partKey(20, "s", 0), self.segmentKey(15, 25), self.snapshotKey(30, "s"), self.partKey(40, "unfinished", 0),
		newKey.snapshotKey(50, "s"), recent, Stream{"a-4-x", "k2"}.snapshotKey(1, "s"), Stream{"b-1-x", "k2"}.snapshotKey(1, "s"),
	}
	listing := new(Listing)
	for _, key := range slices.Sorted(slices.Values(slices.Concat(obsolete, needed))) {
		o, _ := parseObject(blob.Object{Key: key, Modified: now.Add(-2 * retention)})
		if key == recent {
			o.Modified = now
		}
		listing.objects = append(listing.objects, o)
	}
	got := listing.superseded(self, now)
	slices.Sort(got)
	slices.Sort(obsolete)
	if !slices.Equal(got, obsolete) {
		t.Errorf("deletes\n%q, want\n%q", got, obsolete)
	}
	if _, err := listing.Select("k1", "a"); err == nil {
		t.Error("an outdated key selects an outdated stream")
	}
}

func FuzzReadSegment(f *testing.F) {
	f.Add(appendEntry([]byte{1}, 7, []byte("entry")))
	f.Add([]byte{1, 7, 200})
	f.Fuzz(func(_ *testing.T, segment []byte) {
		_, _ = readSegment(segment, func(uint64, []byte) error { return nil }) // It must not panic.
	})
}
