package shard

import (
	"fmt"
	"iter"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/weir-ml/weir/internal/test/budget"
	"github.com/weir-ml/weir/model/sparse"
)

// rowsOf reads a table of a snapshot, and runs the callback between pieces.
func rowsOf(t testing.TB, f *Frozen, table int, between func()) (all sparse.Rows) {
	t.Helper()
	all.Width = f.Width(table)
	var rows sparse.Rows
	for from := 0; ; {
		next, err := f.Rows(&rows, table, from, 200)
		if err != nil {
			t.Fatal(err)
		}
		all.Keys, all.Counts, all.Used = append(all.Keys, rows.Keys...), append(all.Counts, rows.Counts...), append(all.Used, rows.Used...)
		all.Values = append(all.Values, rows.Values...)
		if next == 0 {
			return all
		}
		from = next
		between()
	}
}

// stateOf reads a whole snapshot.
func stateOf(t testing.TB, f *Frozen, between func()) State {
	t.Helper()
	s := f.State
	s.Tables = nil
	for slot := range f.Slots() {
		values := make([]float32, f.partition.Len())
		for first := 0; first < len(values); first += blockValues {
			if !f.Read(values[first:min(first+blockValues, len(values))], slot, first) {
				t.Fatal("the version was thawed")
			}
			between()
		}
		s.Slots = append(s.Slots, values)
	}
	for table := range f.tables {
		s.Tables = append(s.Tables, rowsOf(t, f, table, between))
	}
	return s
}

// copyState returns a copy of the latest version.
func copyState(t testing.TB, p *Partition) State {
	t.Helper()
	f := p.Freeze()
	defer f.Close()
	return stateOf(t, f, func() {})
}

// The test interleaves reads of several snapshots with updates, and with opening and closing other snapshots. Each must
// equal a full copy made when it was taken.
func TestSnapshotIsolation(t *testing.T) {
	for seed := range budget.Size[uint64](2, 8) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 1))
			cfg := testConfig(t, 1, 3*blockValues+17)
			cfg.Tables = testTables(t)
			cfg.Tables[0].Spec = TableSpec{AdmitAfter: 2, ExpireAfter: 16}
			cfg.Tables[2].Spec = TableSpec{Disk: true, Memory: 6 * 400_000}
			p := newPartition(t, cfg)
			open := make(map[*snapshotReader]bool)
			for range 400 {
				switch n := random.IntN(8); {
				case n < 3:
					trainSome(t, p, random)
				case n == 3 && len(open) < 4:
					open[newSnapshotReader(t, p)] = true
				default:
					for r := range open { // pick one at random
						if random.IntN(20) == 0 {
							r.stop()
							r.frozen.Close() // Abandon it midway.
							delete(open, r)
						} else if _, more := r.next(); !more {
							if !reflect.DeepEqual(r.got, r.want) {
								t.Fatalf("version %d has changed while it was frozen", r.want.Version)
							}
							if !slices.Equal(r.borrowed.Data, r.want.Slots[0]) {
								t.Fatal("borrowed parameters changed")
							}
							p.Release(r.borrowed)
							r.frozen.Close()
							delete(open, r)
						}
						break
					}
				}
			}
			for r := range open {
				r.stop()
				r.frozen.Close()
			}
			if n := len(p.history.preimages) + len(p.tables[0].records.history.preimages); n > 0 {
				t.Errorf("%d preimages remain after all snapshots were closed", n)
			}
		})
	}
}

// snapshotReader reads a snapshot incrementally.
type snapshotReader struct {
	frozen    *Frozen
	borrowed  *Values
	want, got State
	next      func() (struct{}, bool)
	stop      func()
}

func newSnapshotReader(t testing.TB, p *Partition) *snapshotReader {
	r := &snapshotReader{want: copyState(t, p), frozen: p.Freeze()}
	r.borrowed = r.frozen.Parameters()
	r.next, r.stop = iter.Pull(func(yield func(struct{}) bool) {
		wanted := true
		r.got = stateOf(t, r.frozen, func() { wanted = wanted && yield(struct{}{}) })
	})
	return r
}

// trainSome applies an update with random rows in all tables.
func trainSome(t testing.TB, p *Partition, random *rand.Rand) {
	t.Helper()
	tables := p.TableBuffer()
	for i := range tables {
		var keys []uint64
		for range random.IntN(60 << i) {
			keys = append(keys, testKey(random.IntN(1000<<i)))
		}
		slices.Sort(keys)
		keys = slices.Compact(keys)
		tables[i].Resize(len(keys), p.tables[i].Dimension)
		copy(tables[i].Keys, keys)
		for j := range keys {
			tables[i].Counts[j] = 1
		}
		for j := range tables[i].Values {
			tables[i].Values[j] = random.Float32()
		}
	}
	c := Contribution{Name: Name{Subtree: Subtree{0, 1}, Records: 1}, Step: p.Version(), Gradient: p.Buffer(), Tables: tables}
	for i := range c.Gradient {
		c.Gradient[i] = random.Float32()
	}
	if _, err := p.Add(c); err != nil {
		t.Fatal(err)
	}
	mustApply(t, p, p.Reduce())
}

// TestCopyJoinsDuringTraining restores a copy from a snapshot taken during training, replays the later updates, and
// compares the hash chains.
func TestCopyJoinsDuringTraining(t *testing.T) {
	random := rand.New(rand.NewPCG(5, 1))
	s := &simulation{random: random, cfg: testConfig(t, 3, 2*blockValues+5)}
	s.cfg.Tables = testTables(t)
	s.cfg.Tables[0].Spec = TableSpec{AdmitAfter: 3, ExpireAfter: 9}
	s.cfg.Tables[2].Spec = TableSpec{Disk: true, Memory: 6 * 400_000, ExpireAfter: 7}
	p := newPartition(t, s.cfg)
	var updates []Update
	step := func() {
		s.contribute(t, p, p.Version(), Subtree{0, s.cfg.Replicas})
		u := reduceAndSettle(t, p)
		updates = append(updates, copyOf(p, u))
		mustApply(t, p, u)
	}
	for range 20 {
		step()
	}
	frozen := p.Freeze()
	state := stateOf(t, frozen, step)
	frozen.Close()
	joined, err := New(s.cfg, state)
	if err != nil {
		t.Fatal(err)
	}
	for _, u := range updates[state.Version:] {
		mustApply(t, joined, u)
	}
	if joined.Version() != p.Version() || joined.chain != p.chain || !slices.Equal(joined.Digests(), p.Digests()) {
		t.Errorf("the copy has digest %x at version %d, the partition %x at version %d", joined.chain, joined.Version(), p.chain, p.Version())
	}
}
