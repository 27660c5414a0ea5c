// Package audit stores the audit log of a cluster. Start with Log.
//
// Records are JSON lines in immutable objects in the blob store. They form a hash chain: each record has the digest of
// the previous line, and the replicated state has the digest of the last. Reading the log therefore detects records
// that were modified, removed or truncated.
//
// The leader writes records in batches. Records that are not stored within a second are committed to the replicated
// state, where the next leader finds them, so a leader crash loses at most one second of records. Both queues are
// bounded, and the log reports how many records were dropped.
package audit

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/text/apijson"
	"github.com/weir-ml/weir/internal/wait"
	"google.golang.org/protobuf/proto"
)

const (
	// batchDelay is how long records are batched. It leaves time to store them before replicateAfter.
	batchDelay = 750 * time.Millisecond
	// writeTimeout bounds a write, including the final one of a term.
	writeTimeout = 5 * time.Second
	// maxQueued limits the number of records that wait to be stored. Further records are dropped and counted.
	maxQueued = 100_000
	// maxBatch limits the records in one object. maxBytes is the read limit, which exceeds the size of a full batch.
	maxBatch = 10_000
	maxBytes = 64 << 20
)

// Log appends to and reads the audit log for one leader. It is safe for concurrent use.
type Log struct {
	store  blob.Store
	logger *slog.Logger
	// commitEnd commits the end of the log to the replicated state.
	commitEnd func(context.Context, *weirv1.AuditMark) error

	// commit merges an update into the replicated backlog; nil without Replicate.
	commit func(context.Context, *weirv1.AuditBacklog) error

	wakeWriter, wakeReplicator chan struct{} // wake the writer and replicateOverdue, respectively

	mu           sync.Mutex      // guards the fields below
	queue        []pendingRecord // ordered by sequence; removed once stored
	dropped      int             // dropped records that are not reported yet
	droppedSince time.Time       // time of the first drop that has not been replicated
	// Sequence numbers: the last one assigned, in the store, proposed to the log, and committed to it.
	lastSeq, storedSeq, proposedSeq, replicatedSeq uint64

	writeLock      chan struct{} // mutex that is held for a whole write and guards the fields below
	end            *weirv1.AuditMark
	found          bool   // end was checked against the store
	endUncommitted bool   // the replicated state lacks end
	releasedSeq    uint64 // the backlog has no record up to this sequence number
}

// New returns a log that continues after end, or after any batches that an earlier leader has written since.
func New(store blob.Store, end *weirv1.AuditMark, mark func(context.Context, *weirv1.AuditMark) error, logger *slog.Logger) *Log {
	if end == nil {
		end = new(weirv1.AuditMark)
	}
	return &Log{
		store: store, logger: logger, commitEnd: mark, end: end,
		wakeWriter: make(chan struct{}, 1), wakeReplicator: make(chan struct{}, 1), writeLock: make(chan struct{}, 1),
	}
}

// Add queues a record, whose number and digest are assigned when it is written. It never blocks.
func (l *Log) Add(record *weirv1.AuditRecord) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lastSeq++
	if len(l.queue) >= maxQueued || l.dropped > 0 {
		l.dropped++
		if l.replicatedSeq == l.lastSeq-1 {
			l.droppedSince = time.Now()
		}
	} else {
		l.queue = append(l.queue, pendingRecord{record, l.lastSeq, time.Now()})
	}
	wait.Notify(l.wakeWriter)
	wait.Notify(l.wakeReplicator)
}

// Run writes queued records until ctx is canceled, and then makes a final attempt to write the rest.
func (l *Log) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	if l.commit != nil {
		wg.Go(func() { l.replicateOverdue(ctx) })
	}
	for isLast := false; !isLast; {
		select {
		case <-l.wakeWriter:
		case <-ctx.Done():
		}
		isLast = !wait.Sleep(ctx, batchDelay)
		if err := l.Write(context.WithoutCancel(ctx)); err != nil {
			l.logger.Warn("cannot write the audit log", "error", err)
			wait.Notify(l.wakeWriter) // retry
		}
	}
}

// Write stores all queued records and commits the new end of the log.
func (l *Log) Write(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	if err := l.lock(ctx); err != nil {
		return err
	}
	defer l.unlock()
	for len(l.next()) > 0 {
		l.endUncommitted = true
		if err := l.append(ctx); err != nil {
			return err
		}
	}
	if !l.endUncommitted {
		return nil
	}
	// These steps may fail: the next mark, or the next leader, finds the end anyway. Release the backlog first, because
	// the next leader recognizes only the records after the mark as stored.
	err := l.release(ctx)
	if err == nil {
		err = l.commitEnd(ctx, l.end)
	}
	if err != nil && ctx.Err() == nil {
		l.logger.Debug("cannot mark the end of the audit log", "error", err)
	}
	l.endUncommitted = false
	return nil
}

func (l *Log) lock(ctx context.Context) error {
	select {
	case l.writeLock <- struct{}{}:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("audit: wait for another write to the blob store to finish: %w", context.Cause(ctx))
	}
}

func (l *Log) unlock() { <-l.writeLock }

// next returns the records of the next batch. They stay pending.
func (l *Log) next() []pendingRecord {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.dropped > 0 && len(l.queue) < maxQueued {
		report := gapRecord(fmt.Sprintf("%d audit records were dropped here because the blob store was not writable", l.dropped))
		l.queue = append(l.queue, pendingRecord{report, l.lastSeq, time.Now()})
		l.dropped = 0
	}
	return l.queue[:min(len(l.queue), maxBatch)]
}

// updateStored advances storedSeq to just before the first pending record. The caller holds mu.
func (l *Log) updateStored() {
	if len(l.queue) > 0 {
		l.storedSeq = l.queue[0].sequence - 1
	} else {
		l.storedSeq = l.lastSeq - uint64(l.dropped)
	}
}

// append attempts to write the next batch. Creating the object fails if it exists, which keeps two leaders from forking
// the chain. The caller holds writeLock.
func (l *Log) append(ctx context.Context) error {
	if err := l.findEnd(ctx); err != nil {
		return err
	}
	batch := l.next()
	if len(batch) == 0 {
		return nil
	}
	next := &weirv1.AuditMark{Batch: l.end.Batch + 1, Digest: l.end.Digest, Record: l.end.Record}
	var content bytes.Buffer
	for _, p := range batch {
		next.Record++
		record := proto.CloneOf(p.record)
		record.Number, record.Previous = next.Record, next.Digest
		line, err := json.Marshal(apijson.Value(record))
		if err != nil {
			return fmt.Errorf("audit: record %d: %w", record.Number, err)
		}
		next.Digest = cas.Digest(line)
		content.Write(append(line, '\n'))
	}
	created, err := l.store.Create(ctx, key(next.Batch), content.Bytes())
	if err != nil {
		return fmt.Errorf("audit: write records up to record %d: %w", next.Record, err)
	}
	if !created { // Another leader wrote it first, or an earlier attempt succeeded after all.
		l.found = false
		return nil
	}
	l.end = next
	l.mu.Lock()
	defer l.mu.Unlock()
	l.queue = l.queue[len(batch):]
	l.updateStored()
	return nil
}

// findEnd advances end past the batches that other leaders have written.
func (l *Log) findEnd(ctx context.Context) error {
	for !l.found {
		records, last, err := l.read(ctx, l.end.Batch+1)
		switch {
		case errors.Is(err, blob.ErrNotFound):
			l.found = true
		case err != nil:
			return err
		default:
			l.dropStored(records)
			l.end = &weirv1.AuditMark{Batch: l.end.Batch + 1, Digest: last, Record: records[len(records)-1].record.Number}
		}
	}
	return nil
}

var errCorrupt = errors.New("damaged")

// storedRecord is a record with the digest of its line.
type storedRecord struct {
	record *weirv1.AuditRecord
	digest string
}

// read returns the records of a batch, which is never empty, and the digest of the last record.
func (l *Log) read(ctx context.Context, batch uint64) (records []storedRecord, last string, err error) {
	content, err := blob.Salvage(l.store.Get(ctx, key(batch), maxBytes)) // The hash chain shows which record is damaged.
	if err != nil {
		return nil, "", err
	}
	for line := range bytes.Lines(content) {
		line = bytes.TrimSuffix(line, []byte("\n"))
		record := new(weirv1.AuditRecord)
		if err := apijson.Read(line, record); err != nil {
			return nil, "", fmt.Errorf("audit: %s is %w: %w", key(batch), errCorrupt, err)
		}
		last = cas.Digest(line)
		records = append(records, storedRecord{record, last})
	}
	if len(records) == 0 {
		return nil, "", fmt.Errorf("audit: %s is %w: it is empty", key(batch), errCorrupt)
	}
	return records, last, nil
}

// Prefix is the blob key prefix of the audit log.
const Prefix = "audit/"

// key returns the blob key of a batch. Numbers are zero-padded, so keys sort chronologically.
func key(batch uint64) string { return fmt.Sprintf("%s%016d.jsonl", Prefix, batch) }
