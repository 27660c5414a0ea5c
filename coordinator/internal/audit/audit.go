// Package audit stores the audit log of a cluster. Start with Trail.
//
// Records lie in the blob store, as lines of JSON in objects that are written once and never again. Each has the digest of the line before it, and
// the replicated state has that of the last one. So a record that was changed, taken out or cut off at the end shows when the trail is read.
//
// The leader writes records in batches. Those that the store has not taken after a second go into the replicated state,
// where the next leader finds them, so a leader that dies loses no more than its last second. Both queues are bounded,
// and the trail reports how many records did not fit.
package audit

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/apijson"
	"github.com/weir-ml/weir/internal/blob"
)

const (
	// pause is how long records are batched. It leaves the store time to take them before replicateAfter.
	pause = 750 * time.Millisecond
	// patience bounds a write, also the last one of a leader that ends.
	patience = 5 * time.Second
	// maxWaiting bounds what waits for the store.
	maxWaiting = 100_000
	// maxBatch is how many records one object has, and maxBytes more than it takes.
	maxBatch = 10_000
	maxBytes = 64 << 20
)

// Trail is that of a leader.
type Trail struct {
	store  blob.Store
	logger *slog.Logger
	// mark tells the replicated state how far the trail goes.
	mark func(context.Context, *weirv1.AuditMark) error

	// commit merges an update into the replicated backlog; nil without Replicate.
	commit func(context.Context, *weirv1.AuditBacklog) error

	news, added chan struct{} // hold a token for the writer and for replicateLate

	mu        sync.Mutex // guards the fields below
	waiting   []pending  // by sequence; a record leaves when it is stored
	lost      int        // records that did not fit, and are not reported yet
	lostSince time.Time  // when the first of them came that is not replicated
	// Sequence numbers: the last one assigned, in the store, proposed to the log, and committed to it.
	sequence, stored, offered, replicated uint64

	writing  chan struct{} // holds a token for a whole write, and guards the fields below
	end      *weirv1.AuditMark
	found    bool   // end is the true one
	unmarked bool   // the replicated state lacks end
	released uint64 // the backlog has no record up to this sequence number
}

// New returns a trail that goes on behind end, or behind what an earlier leader has written since.
func New(store blob.Store, end *weirv1.AuditMark, mark func(context.Context, *weirv1.AuditMark) error, logger *slog.Logger) *Trail {
	if end == nil {
		end = new(weirv1.AuditMark)
	}
	return &Trail{
		store: store, logger: logger, mark: mark, end: end,
		news: make(chan struct{}, 1), added: make(chan struct{}, 1), writing: make(chan struct{}, 1),
	}
}

func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default: // signalled already
	}
}

// Add takes a record without number and digest. It never waits.
func (t *Trail) Add(record *weirv1.AuditRecord) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.sequence++; len(t.waiting) >= maxWaiting || t.lost > 0 {
		if t.lost++; t.replicated == t.sequence-1 {
			t.lostSince = time.Now()
		}
	} else {
		t.waiting = append(t.waiting, pending{record, t.sequence, time.Now()})
	}
	signal(t.news)
	signal(t.added)
}

// Run writes what Add has taken, until ctx ends and nothing waits any more.
func (t *Trail) Run(ctx context.Context) {
	var replicating sync.WaitGroup
	defer replicating.Wait()
	if t.commit != nil {
		replicating.Go(func() { t.replicateLate(ctx) })
	}
	for ctx.Err() == nil {
		select {
		case <-t.news:
		case <-ctx.Done():
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
		}
		if err := t.Write(context.WithoutCancel(ctx)); err != nil {
			t.logger.Warn("cannot write the audit log", "error", err)
			signal(t.news) // tries again
		}
	}
}

// Write stores all that waits.
func (t *Trail) Write(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if err := t.lock(ctx); err != nil {
		return err
	}
	defer t.unlock()
	for len(t.next()) > 0 {
		t.unmarked = true
		if err := t.append(ctx); err != nil {
			return err
		}
	}
	if !t.unmarked {
		return nil
	}
	// Without these, the next mark or the next leader finds the end all the same. The backlog goes first: the next
	// leader recognizes only the records after the mark as stored.
	err := t.release(ctx)
	if err == nil {
		err = t.mark(ctx, t.end)
	}
	if err != nil && ctx.Err() == nil {
		t.logger.Debug("cannot mark the end of the audit log", "error", err)
	}
	t.unmarked = false
	return nil
}

func (t *Trail) lock(ctx context.Context) error {
	select {
	case t.writing <- struct{}{}:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("audit: wait for another write to the blob store to finish: %w", context.Cause(ctx))
	}
}

func (t *Trail) unlock() { <-t.writing }

// next returns the records of the next batch. They stay pending.
func (t *Trail) next() []pending {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.lost > 0 && len(t.waiting) < maxWaiting {
		report := gap(fmt.Sprintf("%d audit records were dropped here because the blob store was not writable", t.lost))
		t.waiting, t.lost = append(t.waiting, pending{report, t.sequence, time.Now()}), 0
	}
	return t.waiting[:min(len(t.waiting), maxBatch)]
}

// noteStored advances stored to the first record that is pending. The caller holds mu.
func (t *Trail) noteStored() {
	if len(t.waiting) > 0 {
		t.stored = t.waiting[0].sequence - 1
	} else {
		t.stored = t.sequence - uint64(t.lost)
	}
}

// append tries to write one batch behind the end. The caller holds writing.
func (t *Trail) append(ctx context.Context) error {
	if err := t.findEnd(ctx); err != nil {
		return err
	}
	batch := t.next()
	if len(batch) == 0 {
		return nil
	}
	next := &weirv1.AuditMark{Batch: t.end.Batch + 1, Digest: t.end.Digest, Record: t.end.Record}
	var content bytes.Buffer
	for _, p := range batch {
		next.Record++
		record := proto.CloneOf(p.record)
		record.Number, record.Previous = next.Record, next.Digest
		line, err := json.Marshal(apijson.Value(record))
		if err != nil {
			return fmt.Errorf("audit: record %d: %w", record.Number, err)
		}
		next.Digest = digest(line)
		content.Write(append(line, '\n'))
	}
	created, err := t.store.Create(ctx, key(next.Batch), content.Bytes())
	if err != nil {
		return fmt.Errorf("audit: write records up to record %d: %w", next.Record, err)
	}
	if !created { // Another leader was quicker, or an earlier attempt succeeded after all.
		t.found = false
		return nil
	}
	t.end = next
	t.mu.Lock()
	defer t.mu.Unlock()
	t.waiting = t.waiting[len(batch):]
	t.noteStored()
	return nil
}

// findEnd looks for what others have written behind the end that this trail knows.
func (t *Trail) findEnd(ctx context.Context) error {
	for !t.found {
		records, last, err := t.read(ctx, t.end.Batch+1)
		switch {
		case errors.Is(err, blob.ErrNotFound):
			t.found = true
		case err != nil:
			return err
		default:
			t.dropStored(records)
			t.end = &weirv1.AuditMark{Batch: t.end.Batch + 1, Digest: last, Record: records[len(records)-1].record.Number}
		}
	}
	return nil
}

var errDamaged = errors.New("damaged")

// stored is a record with the digest of its line.
type stored struct {
	record *weirv1.AuditRecord
	digest string
}

// read returns the records of an object, at least one, and the digest of the last.
func (t *Trail) read(ctx context.Context, batch uint64) (records []stored, last string, err error) {
	content, err := t.store.Get(ctx, key(batch), maxBytes)
	if err != nil {
		return nil, "", err
	}
	for line := range bytes.Lines(content) {
		line = bytes.TrimSuffix(line, []byte("\n"))
		record := new(weirv1.AuditRecord)
		if err := apijson.Read(line, record); err != nil {
			return nil, "", fmt.Errorf("audit: %s is %w: %w", key(batch), errDamaged, err)
		}
		last = digest(line)
		records = append(records, stored{record, last})
	}
	if len(records) == 0 {
		return nil, "", fmt.Errorf("audit: %s is %w: it is empty", key(batch), errDamaged)
	}
	return records, last, nil
}

func digest(line []byte) string {
	sum := sha256.Sum256(line)
	return hex.EncodeToString(sum[:])
}

const prefix = "audit/"

// key has numbers of one length, so that a listing has the order of time.
func key(batch uint64) string { return fmt.Sprintf("%s%016d.jsonl", prefix, batch) }
