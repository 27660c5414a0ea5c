package stream

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/edition/encoding"
)

// directory is a source whose files are lists of record hashes, with the stream that reads it.
type directory struct {
	*Index
	t        *testing.T
	names    []string
	segments []*weirv1.Segment
}

// add writes a file, removes others, and returns its segment.
func (d *directory) add(name string, records []uint64, removed ...string) *weirv1.Segment {
	d.names = append(d.names, name)
	d.remove(removed...)
	scan, s := d.NewScan(), &weirv1.Segment{Name: name, Digest: name, Records: uint64(len(records))}
	for _, hash := range records {
		scan.Add(hash)
	}
	d.Propose(name, Stamp{})
	d.Match(s, scan)
	d.segments = append(d.segments, s)
	update(d.t, d.Index, d.segments)
	return s
}

func (d *directory) remove(names ...string) {
	d.names = slices.DeleteFunc(d.names, func(name string) bool { return slices.Contains(names, name) })
	d.Observe(d.names, true)
}

func randomRecords(random *rand.Rand, n int, distinct uint64) (records []uint64) {
	for range n {
		records = append(records, rand.NewPCG(random.Uint64N(distinct), 0).Uint64())
	}
	return records
}

func TestRepeatedRecordsAreRecognized(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 0))
	a, b, tiny, fresh := randomRecords(random, 40, 1<<60), randomRecords(random, 50, 1<<60), randomRecords(random, 3, 1<<60), randomRecords(random, 30, 1<<60)
	for _, c := range []struct {
		name             string
		records          []uint64
		removed          []string
		known, new       uint64
		problem, warning string
	}{
		{name: "new", records: fresh, removed: []string{"a", "b", "tiny"}, new: 30},
		{name: "compressed", records: a, known: 40},
		{name: "completed", records: slices.Concat(a, fresh), known: 40, new: 30},
		{name: "completed while tiny", records: slices.Concat(tiny, fresh), removed: []string{"tiny"}, known: 3, new: 30},
		{name: "begins like a tiny one", records: slices.Concat(tiny, fresh), new: 33},
		{name: "compacted", records: slices.Concat(a, b, tiny), known: 93},
		{name: "compacted backward, with new records", records: slices.Concat(b, a, fresh), known: 90, new: 30},
		{name: "compacted and sorted", records: slices.Sorted(slices.Values(slices.Concat(a, b))), known: 90},
		{name: "new records in between", records: slices.Concat(a, fresh, b), problem: "90 of its 120 records were already read from a, b"},
		{name: "sorted with new records", records: slices.Sorted(slices.Values(slices.Concat(a, fresh))), removed: []string{"a"}, new: 70, warning: "repeats records of a"},
		{name: "begins like a small one", records: slices.Concat(tiny[:1], fresh[:9]), removed: []string{"tiny"}, new: 10, warning: "replaces tiny"},
		{name: "read within a record", records: slices.Concat(a[:39], fresh), removed: []string{"a"}, new: 69, warning: "repeats records of a"},
	} {
		for _, e := range []edition.Edition{encoding.RecordsOnce - 1, encoding.RecordsOnce} {
			d := &directory{Index: NewIndex(e), t: t}
			d.add("a", a)
			d.add("b", b)
			d.add("tiny", tiny)
			s := d.add(c.name, c.records, c.removed...)
			for _, report := range d.Warnings(MaxAppend) {
				s.Warning += report.Warning
			}
			if want := c; e == encoding.RecordsOnce-1 && (c.known > 0 || c.problem != "") {
				if s.Records != uint64(len(c.records)) || !strings.Contains(s.Warning, "trained on again") {
					t.Errorf("%s, in edition 3: %v", c.name, s)
				}
			} else if s.KnownRecords != want.known || s.Records != want.new || !strings.Contains(s.Problem, want.problem) || !strings.Contains(s.Warning, want.warning) ||
				(s.Warning == "") != (want.warning == "") {
				t.Errorf("%s, in edition %d: %v", c.name, e, s)
			}
		}
	}
}

// Files of few distinct records share some by chance, and a producer may delete each file that has been read.
func TestMixedCopyIsReportedWhileItsPartsExist(t *testing.T) {
	random, d := rand.New(rand.NewPCG(2, 0)), &directory{Index: NewIndex(edition.Newest), t: t}
	a, b, c := randomRecords(random, 200, 1<<60), randomRecords(random, 200, 1<<60), randomRecords(random, 200, 1<<60)
	d.add("a", a)
	d.add("b", b)
	d.add("c", c)
	if s := d.add("sorted", slices.Sorted(slices.Values(slices.Concat(a, c)))); !strings.Contains(s.Warning, "repeats records of a, c") {
		t.Errorf("a sorted copy of two segments: %v", s)
	}
	if s := d.add("part", b[:100]); !strings.Contains(s.Warning, "repeats records of b") {
		t.Errorf("the first half of a segment: %v", s)
	}
}

func TestIndependentFilesAreTrainedOnWhole(t *testing.T) {
	for _, distinct := range []uint64{2, 10, 40, 2000} {
		random, d := rand.New(rand.NewPCG(distinct, 0)), &directory{Index: NewIndex(edition.Newest), t: t}
		for i := range 300 {
			records := randomRecords(random, 64+random.IntN(500), distinct)
			if s := d.add(fmt.Sprint(i), records, fmt.Sprint(i-1)); s.Records != uint64(len(records)) {
				t.Fatalf("with %d distinct records: %v", distinct, s)
			}
		}
	}
}

func TestLostAppendLeavesNoFingerprint(t *testing.T) {
	x, records := NewIndex(edition.Newest), randomRecords(rand.New(rand.NewPCG(1, 0)), 40, 1<<60)
	for _, want := range []uint64{40, 0, 40} { // The second file is in the same append as the first.
		if want > 0 {
			update(t, x, nil)
		}
		scan, s := x.NewScan(), &weirv1.Segment{Records: 40}
		for _, hash := range records {
			scan.Add(hash)
		}
		x.Match(s, scan)
		if s.Records != want {
			t.Errorf("%d records to train on, want %d", s.Records, want)
		}
	}
}
