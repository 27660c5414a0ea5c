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
	"github.com/weir-ml/weir/internal/text/apijson"
	"github.com/weir-ml/weir/internal/wait"
)

const (
	// replicateAfter is how long a record may exist only in the leader's memory.
	replicateAfter = time.Second
	// maxReplicated bounds the records in one log entry.
	maxReplicated = 1000
)

// pendingRecord is a record that is not in the store yet.
type pendingRecord struct {
	record   *weirv1.AuditRecord // not modified once it is pending
	sequence uint64              // see weirv1.AuditBacklog
	added    time.Time
}

// Replicate makes queued records survive a leader failure while the store is down. It adopts the backlog that earlier
// leaders left, and commit merges an update into the replicated backlog. Call it before Add and Run.
func (l *Log) Replicate(backlog *weirv1.AuditBacklog, commit func(context.Context, *weirv1.AuditBacklog) error) {
	l.commit, l.lastSeq, l.replicatedSeq, l.releasedSeq = commit, backlog.GetLast(), backlog.GetLast(), backlog.GetStored()
	last := backlog.GetStored()
	gapUpTo := func(sequence uint64) {
		if sequence > last {
			l.queue = append(l.queue, pendingRecord{sequence: sequence, record: gapRecord(fmt.Sprintf(
				"up to %d records are missing here: the leader failed while the blob store was not writable", sequence-last))})
		}
	}
	for _, record := range backlog.GetRecords() {
		gapUpTo(record.Number - 1)
		l.queue = append(l.queue, pendingRecord{record: record, sequence: record.Number})
		last = record.Number
	}
	gapUpTo(backlog.GetLast())
	if len(l.queue) > 0 {
		wait.Notify(l.wakeWriter)
	}
}

func gapRecord(problem string) *weirv1.AuditRecord {
	return &weirv1.AuditRecord{Time: timestamppb.Now(), Action: "Audit", Problem: problem}
}

// replicateOverdue commits the records that were not stored in time, until ctx is canceled. It runs separately from the
// writer, which may be blocked on the store.
func (l *Log) replicateOverdue(ctx context.Context) {
	for ctx.Err() == nil {
		update, due := l.nextBacklogUpdate(time.Now())
		var retry <-chan time.Time
		added := l.wakeReplicator
		if update == nil && !due.IsZero() {
			retry, added = time.After(time.Until(due)), nil
		} else if update != nil {
			err := l.commit(ctx, update)
			if err == nil {
				l.mu.Lock()
				l.replicatedSeq = update.Last
				l.mu.Unlock()
				continue
			}
			l.logger.Debug("cannot replicate audit records", "error", err)
			retry, added = time.After(replicateAfter), nil
		}
		select {
		case <-added:
		case <-retry:
		case <-ctx.Done():
		}
	}
}

// nextBacklogUpdate returns the backlog update that is due now. If no update is due, it returns the time of the next
// update, or the zero time if nothing is pending.
func (l *Log) nextBacklogUpdate(now time.Time) (update *weirv1.AuditBacklog, due time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	first, _ := slices.BinarySearchFunc(l.queue, l.replicatedSeq+1, func(p pendingRecord, sequence uint64) int {
		return cmp.Compare(p.sequence, sequence)
	})
	overdue := l.queue[first:min(len(l.queue), first+maxReplicated)]
	update = &weirv1.AuditBacklog{Stored: l.storedSeq}
	switch {
	case len(overdue) > 0:
		update.Last, due = overdue[len(overdue)-1].sequence, overdue[0].added.Add(replicateAfter)
	case l.dropped > 0 && l.replicatedSeq < l.lastSeq: // For dropped records, only the count is replicated.
		update.Last, due = l.lastSeq, l.droppedSince.Add(replicateAfter)
	default:
		return nil, time.Time{}
	}
	if now.Before(due) {
		return nil, due
	}
	l.proposedSeq = max(l.proposedSeq, update.Last)
	for _, p := range overdue {
		record := proto.CloneOf(p.record)
		record.Number = p.sequence
		update.Records = append(update.Records, record)
	}
	return update, due
}

// release removes stored records from the replicated backlog.
func (l *Log) release(ctx context.Context) error {
	l.mu.Lock()
	stored := l.storedSeq
	needed := min(l.storedSeq, max(l.proposedSeq, l.replicatedSeq)) > l.releasedSeq
	l.mu.Unlock()
	if !needed {
		return nil
	}
	if err := l.commit(ctx, &weirv1.AuditBacklog{Stored: stored}); err != nil {
		return err
	}
	l.releasedSeq = stored
	return nil
}

// dropStored forgets the pending records that a batch in the store contains: another leader had them too, or the
// response to an earlier write was lost.
func (l *Log) dropStored(batch []storedRecord) {
	counts := make(map[string]int, len(batch))
	for _, found := range batch {
		counts[identity(found.record)]++
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.queue = slices.DeleteFunc(l.queue, func(p pendingRecord) bool {
		if len(counts) == 0 {
			return false
		}
		id := identity(p.record)
		if counts[id] == 0 {
			return false
		}
		counts[id]--
		if counts[id] == 0 {
			delete(counts, id)
		}
		return true
	})
	l.updateStored()
}

// identity returns a deduplication key: the record without its position in the chain. Nanosecond timestamps keep
// distinct records apart.
func identity(record *weirv1.AuditRecord) string {
	record = proto.CloneOf(record)
	record.Number, record.Previous = 0, ""
	line, _ := json.Marshal(apijson.Value(record)) // Strings and numbers always encode.
	return string(line)
}
