package state_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/rules"
	"google.golang.org/protobuf/proto"
)

// submitAndCancel submits runs and cancels them.
func (l *log) submitAndCancel(t testing.TB, ids ...string) {
	t.Helper()
	for _, id := range ids {
		l.mustApply(t, submit(id, commandStep("first")))
		l.mustApply(t, &weirv1.Entry{Command: &weirv1.Entry_Cancel{Cancel: id}})
	}
}

func numberedIDs(from, to int) (ids []string) {
	for i := from; i <= to; i++ {
		ids = append(ids, fmt.Sprintf("R%04d", i))
	}
	return ids
}

func archiveBatch(batch uint64, records []*weirv1.RunRecord) *weirv1.Entry {
	d := &weirv1.Departure{Batch: batch, Digest: fmt.Sprint("digest ", batch)}
	for _, r := range records {
		d.Runs = append(d.Runs, &weirv1.Departing{RunId: r.Run.Id, ChangedIndex: r.Run.ChangedIndex})
	}
	return &weirv1.Entry{Command: &weirv1.Entry_Departure{Departure: d}}
}

func labels(id string, tags map[string]string) *weirv1.Entry {
	return &weirv1.Entry{Command: &weirv1.Entry_Labels{Labels: &weirv1.RunLabels{RunId: id, Tags: tags}}}
}

func TestFinishedRunsAreArchivedInBatches(t *testing.T) {
	l := newLog()
	l.mustApply(t, submit("R0000", commandStep("first"))) // stays active
	l.submitAndCancel(t, numberedIDs(1, 199)...)
	if records := l.ArchivableRuns(l.now.Add(time.Minute)); records != nil {
		t.Fatalf("%d runs are archivable, want none below the batch size", len(records))
	}
	l.submitAndCancel(t, "R0200")
	if records := l.ArchivableRuns(l.run(t, "R0001").EndedAt.AsTime().Add(time.Second)); records != nil {
		t.Fatal("runs that have just finished are archivable")
	}
	records := l.ArchivableRuns(l.now.Add(time.Minute))
	if len(records) != 100 || records[0].Run.Id != "R0001" || records[99].Run.Id != "R0100" {
		t.Fatalf("%d runs are archivable, want the 100 oldest finished ones", len(records))
	}
	l.mustApply(t, labels("R0050", map[string]string{"team": "ads"})) // changed after its record was written
	l.mustApply(t, archiveBatch(1, records))
	if ids := l.RunIDs(); len(ids) != 102 || ids[0] != "R0000" || ids[1] != "R0050" || ids[2] != "R0101" {
		t.Errorf("%d runs remain, starting with %v; want the active one, the changed one and the newest 100", len(ids), ids[:3])
	}
	if result := l.apply(archiveBatch(1, records)); !errors.Is(result.Err, rules.ErrStale) {
		t.Errorf("repeated batch 1: got %v, want ErrStale", result.Err)
	}
}

// An entry that modifies an archived run restores it, unless a newer record may have been archived since the lookup.
func TestModifiedRunIsRestoredFromArchive(t *testing.T) {
	l := newLog()
	l.submitAndCancel(t, numberedIDs(1, 200)...)
	records := l.ArchivableRuns(l.now.Add(time.Minute))
	records[2].Checkpoints = []*weirv1.Checkpoint{{Training: "R0003/train", Version: 7}}
	l.mustApply(t, archiveBatch(1, records))
	unarchiveEntry := func(batch uint64, team string) *weirv1.Entry {
		entry := labels("R0003", map[string]string{"team": team})
		entry.Returning = []*weirv1.ReturningRun{{Record: proto.CloneOf(records[2]), Batch: batch}}
		return entry
	}
	if result := l.apply(labels("R0003", nil)); !errors.Is(result.Err, rules.ErrNotFound) {
		t.Errorf("modifying an archived run without its record: got %v, want ErrNotFound", result.Err)
	}
	l.mustApply(t, archiveBatch(2, nil))
	if result := l.apply(unarchiveEntry(1, "ads")); !errors.Is(result.Err, rules.ErrStale) {
		t.Errorf("restoring an outdated record: got %v, want ErrStale", result.Err)
	}
	l.mustApply(t, unarchiveEntry(2, "ads"))
	l.mustApply(t, unarchiveEntry(2, "search")) // a concurrent request with the same record
	run := l.run(t, "3")
	if run.Id != "R0003" || run.Tags["team"] != "search" || run.Number != 3 || len(l.Checkpoints("R0003")) != 1 {
		t.Errorf("restored run: %v", run)
	}
	if l.RunIDs()[0] != "R0003" {
		t.Error("runs are not sorted by number")
	}
	l.mustApply(t, retry("R0003", "", []*weirv1.Run{run}))
	if run := l.run(t, "R0003"); run.State != weirv1.RunState_RUN_STATE_RUNNING {
		t.Errorf("the retried run is not running: %v", run)
	}
}

func TestLabelsAreBounded(t *testing.T) {
	l := newLog()
	l.submitAndCancel(t, "R1")
	l.mustApply(t, labels("R1", map[string]string{"a": "1", "b": "2"}))
	l.mustApply(t, labels("R1", map[string]string{"a": "", "c": "3"}))
	if tags := l.run(t, "R1").Tags; len(tags) != 2 || tags["b"] != "2" || tags["c"] != "3" {
		t.Errorf("tags are %v", tags)
	}
	many := make(map[string]string)
	for i := range 100 {
		many[fmt.Sprint("t", i)] = "x"
	}
	for _, tags := range []map[string]string{many, {"": "x"}, {"x": "\xff"}} {
		if result := l.apply(labels("R1", tags)); !errors.Is(result.Err, rules.ErrInvalid) {
			t.Errorf("%d invalid tags: got %v, want ErrInvalid", len(tags), result.Err)
		}
	}
}
