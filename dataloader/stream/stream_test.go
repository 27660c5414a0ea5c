package stream

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/edition/encoding"
)

// named returns segments of 10 bytes that were added at time 100. The digest of each is its name.
func named(names ...string) (segments []*weirv1.Segment) {
	for i, name := range names {
		segments = append(segments, &weirv1.Segment{
			Number: uint64(i + 1), Name: name, Digest: name, Bytes: 10, Records: 1, AddedAt: timestamppb.New(time.Unix(0, 100)),
		})
	}
	return segments
}

func update(t *testing.T, x *Index, segments []*weirv1.Segment, removed ...uint64) *Index {
	t.Helper()
	var log Log
	if err := log.Update(t.Context(), cas.New(nil), &weirv1.Stream{Segments: segments, Count: uint64(len(segments)), Removed: removed}); err != nil {
		t.Fatal(err)
	}
	x.Update(&log)
	return x
}

func TestSourceHasFilesAtEveryDepth(t *testing.T) {
	root, want := t.TempDir(), []string{"backfill.csv", "part-00000", "day=1/a.csv", "day=2/c.csv", "late/d.json"}
	for _, name := range append([]string{".e.csv", "_temporary/f.csv", "_SUCCESS"}, want...) {
		path := filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	paths, err := source.New(nil, nil).FindSoFar(t.Context(), root)
	if got := ShortNames(named(paths...)); err != nil || !slices.Equal(got, want) {
		t.Errorf("found %q, %v; want %q", got, err, want)
	}
}

func TestCheck(t *testing.T) {
	for _, c := range []struct {
		name                  string
		stamp                 Stamp
		digest                string
		broken, again, report bool
	}{
		{name: "unchanged", stamp: Stamp{10, 50}},
		{name: "touched", stamp: Stamp{10, 200}, digest: "a"},
		{name: "same size", stamp: Stamp{10, 200}, digest: "other", report: true},
		{name: "replaced by an older file", stamp: Stamp{10, 20}, digest: "other", report: true},
		{name: "smaller", stamp: Stamp{5, 200}, report: true},
		{name: "larger", stamp: Stamp{20, 200}, report: true},
		{name: "still broken", stamp: Stamp{10, 50}, broken: true},
		{name: "completed", stamp: Stamp{20, 200}, broken: true, again: true},
	} {
		x, segments := NewIndex(edition.Newest), named("a")
		if c.broken {
			segments[0].Digest, segments[0].Records, segments[0].Problem = "", 0, "broken"
		}
		x.Propose("a", Stamp{10, 50})
		update(t, x, segments)
		hash := func() (string, error) { return c.digest, nil }
		var report *weirv1.Segment
		for range 2 { // An append may be lost.
			got, err := x.Check("a", c.stamp, hash)
			again := x.NumWaiting() == 1
			report = got
			if err != nil || again != c.again || (got != nil) != c.report {
				t.Errorf("%s: read again %t, report %v, %v", c.name, again, got, err)
			}
		}
		if report != nil {
			if got, _ := update(t, x, append(segments, report)).Check("a", c.stamp, hash); got != nil {
				t.Errorf("%s: reported twice", c.name)
			}
		}
	}
}

func TestEveryFileIsCheckedInTurn(t *testing.T) {
	var paths []string
	for i := range newestChecked + 3*olderChecked {
		paths = append(paths, fmt.Sprint(i))
	}
	x, checked := update(t, NewIndex(edition.Newest), named(paths...)), make(map[string]bool)
	for range 3 {
		added, due := x.Observe(append(paths, "new"), true), x.Due(false)
		if !slices.Equal(added, []string{"new"}) || len(due) != newestChecked+olderChecked {
			t.Fatalf("added %q, due %q", added, due)
		}
		for _, path := range due {
			checked[path] = true
		}
	}
	if due := x.Due(true); len(checked) != len(paths) || len(due) != len(paths) {
		t.Errorf("checked %d of %d files in turn, and %d at the end", len(checked), len(paths), len(due))
	}
}

func TestRemovedContentIsNew(t *testing.T) {
	if x := update(t, NewIndex(edition.Newest), named("a", "b"), 2); !x.Trains("a") || x.Trains("b") {
		t.Errorf("trains on a: %t, on the removed b: %t", x.Trains("a"), x.Trains("b"))
	}
}

func TestRemovedFileIsReadAgainOnlyIfItChanges(t *testing.T) {
	for _, c := range []struct {
		edition       edition.Edition
		digest        string
		again, report bool
	}{{edition.Newest, "a", false, false}, {edition.Newest, "other", true, false}, {encoding.RecordsOnce - 1, "other", false, true}} {
		x := update(t, NewIndex(c.edition), named("a"), 1)
		if report, err := x.Check("a", Stamp{10, 200}, func() (string, error) { return c.digest, nil }); err != nil || (report != nil) != c.report || (x.NumWaiting() == 1) != c.again {
			t.Errorf("%+v: report %v, %d waiting, %v", c, report, x.NumWaiting(), err)
		}
	}
}

// The steps of this stream have 10 records, and the loss of each is its version.
func TestLossesOfSegments(t *testing.T) {
	segments := named("a", "tiny", "tiny too", "empty", "large", "last")
	for i, records := range []uint64{20, 3, 4, 0, 200, 5} {
		segments[i].Records = records
	}
	var log Log
	if err := log.Update(t.Context(), cas.New(nil), &weirv1.Stream{Segments: segments, Count: 6, WindowRecords: 10, WindowSteps: 1, Ended: true}); err != nil {
		t.Fatal(err)
	}
	var meter Meter
	var got []string
	for version := uint64(1); version <= 24; version++ {
		if loss, scored := meter.Observe(&log, version, 10, 10*float64(version)); loss != nil {
			got = append(got, fmt.Sprintf("%d-%d after %d: %g", loss.FirstSegment, loss.LastSegment, loss.Version, loss.Loss))
		} else if version == 5 && scored != 2 {
			t.Errorf("while the large segment is measured, version %d counts as scored", scored)
		}
	}
	if want := []string{"1-1 after 0: 1.5", "2-3 after 2: 3", "5-5 after 2: 7.5", "6-6 after 22: 23"}; !slices.Equal(got, want) {
		t.Errorf("losses %q, want %q", got, want)
	}
}

func TestNames(t *testing.T) {
	if got := ShortNames(named("s3://b/d/day=1/a.csv?region=x")); got[0] != "day=1/a.csv" {
		t.Errorf("short name %q", got)
	}
	segments := named("/d/day=1/a.csv", "/d/day=2/a.csv", "/d/b.csv")
	for name, want := range map[string][]uint64{"2": {2}, "b.csv": {3}, "/d/b.csv": {3}, "day=1/a.csv": {1}, "day=*/*": {1, 2}, "c.csv": nil, "a.csv": nil} {
		if got, err := Find(segments, name); !slices.Equal(got, want) || (err != nil) != (name == "a.csv") {
			t.Errorf("Find(%q) = %v, %v; want %v", name, got, err, want)
		}
	}
}
