package seen

import (
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/weir-ml/weir/internal/kernel/random"
)

// draw returns the fingerprints of n records from a population of about the given size, in which some records are
// much more frequent than others.
func draw(r *rand.Rand, n int, population float64) (fingerprints []uint64) {
	for range n {
		fingerprints = append(fingerprints, random.Uint64(random.Key{Seed: 1}, uint64(math.Pow(r.Float64(), 2)*population)))
	}
	return fingerprints
}

func build(fingerprints []uint64, capacity int) *Set {
	b := Builder{capacity: capacity}
	for _, f := range fingerprints {
		b.Add(f)
	}
	return b.Set()
}

func overlapOf(s *Set, fingerprints []uint64) int {
	p := s.Probe()
	for _, f := range fingerprints {
		p.Add(f)
	}
	return p.Overlap()
}

func TestEqualRecordsAreNotOverlap(t *testing.T) {
	for seed := range uint64(20) {
		r := rand.New(rand.NewPCG(seed, 1))
		for _, population := range []float64{10, 1e3, 1e4, 1e5, 1e15} {
			for _, capacity := range []int{0, 500} {
				if got := overlapOf(build(draw(r, 4000, population), capacity), draw(r, 1000, population)); got != 0 {
					t.Errorf("seed %d, population %g, capacity %d: overlap of %d with new records", seed, population, capacity, got)
				}
			}
		}
	}
}

// Idle machines report the same record, and their share changes.
func TestDriftOfACommonValueIsNotOverlap(t *testing.T) {
	r, idle := rand.New(rand.NewPCG(1, 5)), []uint64{42}
	training := build(append(draw(r, 1900, 1e15), slices.Repeat(idle, 100)...), 0)
	p := training.Probe()
	for _, f := range append(draw(r, 120, 1e15), slices.Repeat(idle, 180)...) {
		if p.Add(f) {
			t.Fatalf("record %x would be left out", f)
		}
	}
	if p.Overlap() != 0 || p.IsAllMatched() {
		t.Errorf("overlap of %d", p.Overlap())
	}
}

func TestOverlapIsEstimated(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for _, c := range []struct {
		population               float64
		capacity, seen, accuracy int
	}{{1e15, 0, 1, 0}, {1e15, 0, 3000, 0}, {1e15, 0, 5000, 0}, {1e5, 0, 2000, 200}, {1e15, 4000, 3000, 300}} {
		training := draw(r, 20000, c.population)
		table := slices.Concat(training[:c.seen], draw(r, 5000-c.seen, c.population))
		if got := overlapOf(build(training, c.capacity), table); got < c.seen-c.accuracy || got > c.seen+c.accuracy {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}

func TestSampleIsBoundedAndIndependentOfOrder(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 3))
	fingerprints := draw(r, 10000, 1e5)
	want := build(fingerprints, 300)
	slices.Sort(fingerprints)
	if got := build(fingerprints, 300); !reflect.DeepEqual(got, want) || !got.IsSample() || len(got.entries) > 300 || len(got.entries) < 100 {
		t.Errorf("got %d entries after %d halvings, want %d after %d", len(got.entries), got.Halvings, len(want.entries), want.Halvings)
	}
}

// A chain of warm starts on a moving window trains on most records several times.
func TestWarmStartsKeepOverlapVisible(t *testing.T) {
	for _, population := range []float64{1e5, 1e15} {
		r := rand.New(rand.NewPCG(1, 4))
		days, set := draw(r, 12000, population), new(Set)
		for night := range 6 {
			set, _ = set.Extend(func(add func(uint64)) error {
				for _, f := range days[1000*night:][:7000] {
					add(f)
				}
				return nil
			})
		}
		if got := overlapOf(set, days[5000:6000]); got != 1000 {
			t.Errorf("population %g: %d of 1000 training records are found", population, got)
		}
		if got := overlapOf(set, draw(r, 1000, population)); got != 0 {
			t.Errorf("population %g: overlap of %d with new records", population, got)
		}
	}
}

func FuzzParse(f *testing.F) {
	file := File{Format: format, Team: "ads", Columns: "c", Split: "s", Set: build([]uint64{70, 20, 20, math.MaxUint64}, 0)}
	if parsed, err := Parse(file.Marshal()); err != nil || !reflect.DeepEqual(*parsed, file) {
		f.Fatalf("got %+v, %v", parsed, err)
	}
	f.Add(file.Marshal())
	f.Fuzz(func(t *testing.T, content []byte) {
		if parsed, err := Parse(content); err == nil {
			if got := overlapOf(parsed.Set, []uint64{70, 90}); got < 0 || got > 2 {
				t.Errorf("overlap of %d with 2 records", got)
			}
		}
	})
}

func TestFindInASampleLeavesOnlyNewRecords(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	old, fresh := draw(r, 8000, 1e15), draw(r, 4000, 1e15)
	set := build(old, 1100)
	o := set.Find([][]uint64{slices.Concat(old[:4000], fresh)}, false)
	if !o.IsEstimate || o.Count < 3500 || o.Count > 4500 || slices.Contains(o.LeaveOut[:4000], false) {
		t.Fatalf("%d records overlap, or a training record remains", o.Count)
	}
	for i, fingerprint := range fresh {
		if o.LeaveOut[4000+i] == set.Covers(fingerprint) {
			t.Fatalf("new record %d: left out is %t", i, o.LeaveOut[4000+i])
		}
	}
	if o := set.Find([][]uint64{fresh}, false); o.Count != 0 || o.LeaveOut != nil {
		t.Errorf("%d new records overlap", o.Count)
	}
}

func TestFindKeepsChanceMatchesInNewFiles(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 1))
	old, fresh := draw(r, 8000, 40_000), draw(r, 4000, 40_000)
	o := build(old, 0).Find([][]uint64{old[:4000], fresh}, false)
	if o.Count < 3900 || o.Count > 4000 || slices.Contains(o.LeaveOut[4000:], true) {
		t.Errorf("%d records overlap, or a new record is left out", o.Count)
	}
}

func TestFindLeavesOutWholeFilesIfEnoughRecordsRemain(t *testing.T) {
	r := rand.New(rand.NewPCG(2, 1))
	old, fresh := draw(r, 1000, 1e15), draw(r, 500, 1e15)
	set := build(old[:200], 0)
	for _, c := range []struct {
		files          [][]uint64
		mayLackRecords bool
		leftOut        int
	}{
		{[][]uint64{old, fresh}, false, 1000},
		{[][]uint64{old, fresh[:20]}, true, 1000},
		{[][]uint64{old, fresh[:20]}, false, 200},
		{[][]uint64{slices.Concat(old, fresh)}, true, 200},
	} {
		o := set.Find(c.files, c.mayLackRecords)
		if o.Count != 200 || slices.Index(o.LeaveOut, false) != c.leftOut || slices.Contains(o.LeaveOut[c.leftOut:], true) {
			t.Errorf("%d files, %t: %d overlap, and the first that remains is %d", len(c.files), c.mayLackRecords, o.Count, slices.Index(o.LeaveOut, false))
		}
	}
}
