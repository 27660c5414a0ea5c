package audit

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/apijson"
)

const (
	// replicateAfter is how long a record may exist only in the leader's memory.
	replicateAfter = time.Second
	// maxReplicated bounds the records in one log entry.
	maxReplicated = 1000
)

// pending is a record that is not in the store yet.
type pending struct {
	record   *weirv1.AuditRecord // not modified once it is pending
	sequence uint64              // see weirv1.AuditBacklog
	added    time.Time
}

// Replicate makes queued records survive a leader failure while the store is down. It adopts the backlog that earlier
// leaders left, and commit merges an update into the replicated backlog. Call it before Add and Run.
func (t *Trail) Replicate(backlog *weirv1.AuditBacklog, commit func(context.Context, *weirv1.AuditBacklog) error) {
	t.commit, t.sequence, t.replicated, t.released = commit, backlog.GetLast(), backlog.GetLast(), backlog.GetStored()
	last := backlog.GetStored()
	gapUpTo := func(sequence uint64) {
		if sequence > last {
			t.waiting = append(t.waiting, pending{sequence: sequence, record: gap(fmt.Sprintf(
				"up to %d records are missing here: the leader failed while the blob store was not writable", sequence-last))})
		}
	}
	for _, record := range backlog.GetRecords() {
		gapUpTo(record.Number - 1)
		t.waiting, last = append(t.waiting, pending{record: record, sequence: record.Number}), record.Number
	}
	if gapUpTo(backlog.GetLast()); len(t.waiting) > 0 {
		signal(t.wakeWriter)
	}
}

func gap(problem string) *weirv1.AuditRecord {
	return &weirv1.AuditRecord{Time: timestamppb.Now(), Action: "Audit", Problem: problem}
}

// replicateLate commits the records that were not stored in time, until ctx is canceled. It runs separately from the
// writer, which may be blocked on the store.
func (t *Trail) replicateLate(ctx context.Context) {
	for ctx.Err() == nil {
		update, due := t.unreplicated(time.Now())
		var retry <-chan time.Time
		added := t.wakeReplicator
		if update == nil && !due.IsZero() {
			retry, added = time.After(time.Until(due)), nil
		} else if update != nil {
			err := t.commit(ctx, update)
			if err == nil {
				t.mu.Lock()
				t.replicated = update.Last
				t.mu.Unlock()
				continue
			}
			t.logger.Debug("cannot replicate audit records", "error", err)
			retry, added = time.After(replicateAfter), nil
		}
		select {
		case <-added:
		case <-retry:
		case <-ctx.Done():
		}
	}
}

// unreplicated returns the backlog update that is due now. If there is none, due is the time of the next one, or zero
// if nothing is pending.
func (t *Trail) unreplicated(now time.Time) (update *weirv1.AuditBacklog, due time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	first, _ := slices.BinarySearchFunc(t.waiting, t.replicated+1, func(p pending, sequence uint64) int {
		return cmp.Compare(p.sequence, sequence)
	})
	late := t.waiting[first:min(len(t.waiting), first+maxReplicated)]
	update = &weirv1.AuditBacklog{Stored: t.stored}
	switch {
	case len(late) > 0:
		update.Last, due = late[len(late)-1].sequence, late[0].added.Add(replicateAfter)
	case t.lost > 0 && t.replicated < t.sequence: // For dropped records, only the count is replicated.
		update.Last, due = t.sequence, t.lostSince.Add(replicateAfter)
	default:
		return nil, time.Time{}
	}
	if now.Before(due) {
		return nil, due
	}
	t.offered = max(t.offered, update.Last)
	for _, p := range late {
		record := proto.CloneOf(p.record)
		record.Number = p.sequence
		update.Records = append(update.Records, record)
	}
	return update, due
}

// release removes stored records from the replicated backlog.
func (t *Trail) release(ctx context.Context) error {
	t.mu.Lock()
	stored, needed := t.stored, min(t.stored, max(t.offered, t.replicated)) > t.released
	t.mu.Unlock()
	if !needed {
		return nil
	}
	if err := t.commit(ctx, &weirv1.AuditBacklog{Stored: stored}); err != nil {
		return err
	}
	t.released = stored
	return nil
}

// dropStored forgets the pending records that a batch in the store contains: another leader had them too, or the
// response to an earlier write was lost.
func (t *Trail) dropStored(batch []stored) {
	counts := make(map[string]int, len(batch))
	for _, found := range batch {
		counts[identity(found.record)]++
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.waiting = slices.DeleteFunc(t.waiting, func(p pending) bool {
		if len(counts) == 0 {
			return false
		}
		id := identity(p.record)
		if counts[id] == 0 {
			return false
		}
		if counts[id]--; counts[id] == 0 {
			delete(counts, id)
		}
		return true
	})
	t.updateStored()
}

// identity returns a deduplication key: the record without its position in the chain. Nanosecond timestamps keep
// distinct records apart.
func identity(record *weirv1.AuditRecord) string {
	record = proto.CloneOf(record)
	record.Number, record.Previous = 0, ""
	line, _ := json.Marshal(apijson.Value(record)) // Strings and numbers always encode.
	return string(line)
}
