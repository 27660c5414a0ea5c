package audit

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"strconv"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/wait/readahead"
)

// largeBatchBytes is the memory that read-ahead assumes for a batch.
const largeBatchBytes = 1 << 20

// Read calls f for each record, newest first, until f returns false. corruption describes the first break in the hash
// chain among the records read, and is empty if there is none.
func (l *Log) Read(ctx context.Context, f func(*weirv1.AuditRecord) (more bool)) (corruption string, err error) {
	if err := l.Write(ctx); err != nil {
		return "", err
	}
	if err := l.lock(ctx); err != nil {
		return "", err
	}
	err = l.findEnd(ctx)
	end := l.end
	l.unlock()
	if err != nil {
		return "", err
	}
	next, successor := end.Digest, end.Record+1 // expected digest of the next record, and number of its successor
	for part := range l.readBatches(ctx, int(end.Batch), func(i int) uint64 { return end.Batch - uint64(i) }) {
		if errors.Is(part.err, blob.ErrNotFound) {
			if corruption == "" {
				corruption = fmt.Sprintf("the records before number %d are missing: %s was deleted", successor, key(part.batch))
			}
			next = ""
			continue
		} else if part.err != nil {
			return corruption, part.err
		}
		for j := len(part.records) - 1; j >= 0; j-- {
			found := part.records[j]
			if corruption == "" && (found.digest != next || found.record.Number != successor-1) {
				corruption = fmt.Sprintf("record %d was modified after record %d was written: %s has been altered",
					found.record.Number, successor, key(part.batch))
			}
			next, successor = found.record.Previous, found.record.Number
			if !f(found.record) {
				return corruption, nil
			}
		}
	}
	if corruption == "" && successor > 1 {
		corruption = fmt.Sprintf("the records before number %d are missing", successor)
	}
	return corruption, nil
}

type batchResult struct {
	batch   uint64
	records []storedRecord
	err     error
}

// readBatches yields n batches in order, with their errors. number returns the number of the ith.
func (l *Log) readBatches(ctx context.Context, n int, number func(i int) uint64) iter.Seq[batchResult] {
	read := func(ctx context.Context, i int) (batchResult, error) {
		records, _, err := l.read(ctx, number(i))
		return batchResult{number(i), records, err}, nil
	}
	return func(yield func(batchResult) bool) {
		for result, err := range readahead.InOrder(ctx, n, readahead.AtMost(largeBatchBytes), read) {
			result.err = cmp.Or(err, result.err)
			if !yield(result) {
				return
			}
		}
	}
}

// Query selects audit records.
type Query struct {
	*weirv1.ReadAuditRequest
	// Visible reports whether the caller may see a record.
	Visible func(*weirv1.AuditRecord) bool
}

const (
	defaultLimit = 100
	maxLimit     = 10_000
)

// Find returns the records that match a query, newest first.
func (l *Log) Find(ctx context.Context, q Query) (*weirv1.ReadAuditResponse, error) {
	limit := cmp.Or(min(int(q.GetLimit()), maxLimit), defaultLimit)
	response := new(weirv1.ReadAuditResponse)
	corruption, err := l.Read(ctx, func(record *weirv1.AuditRecord) bool {
		recordTime := record.GetTime().AsTime()
		if q.Since != nil && recordTime.Before(q.Since.AsTime().Add(-time.Minute)) { // Allow for clock skew between leaders.
			return false
		}
		if q.matches(record) {
			response.Records = append(response.Records, record)
		}
		return len(response.Records) < limit
	})
	response.Damage = corruption
	return response, err
}

func (q Query) matches(record *weirv1.AuditRecord) bool {
	at := record.GetTime().AsTime()
	return (q.Since == nil || !at.Before(q.Since.AsTime())) && (q.Until == nil || at.Before(q.Until.AsTime())) &&
		(q.Person == "" || q.Person == record.Person) && (!q.Refused || record.Problem != "") &&
		(q.Before == 0 || record.Number < q.Before) && q.Visible(record)
}

// Scan visits the records in all batches after the given one, oldest first. Unlike Log.Read it needs no leader, and
// continues past missing and damaged batches, which it reports as problems.
func Scan(ctx context.Context, store blob.Store, after uint64, visit func(*weirv1.AuditRecord)) (problems []string, err error) {
	objects, err := store.List(ctx, Prefix)
	if err != nil {
		return nil, fmt.Errorf("audit: %w", err)
	}
	var batches []uint64
	for _, object := range objects {
		batch, err := strconv.ParseUint(strings.TrimSuffix(strings.TrimPrefix(object.Key, Prefix), ".jsonl"), 10, 64)
		if err == nil && batch > after {
			batches = append(batches, batch)
		}
	}
	l := &Log{store: store}
	for part := range l.readBatches(ctx, len(batches), func(i int) uint64 { return batches[i] }) {
		if part.batch != after+1 {
			problems = append(problems, fmt.Sprintf("audit: %s is missing", key(after+1)))
		}
		after = part.batch
		if errors.Is(part.err, errCorrupt) {
			problems = append(problems, part.err.Error())
		} else if part.err != nil {
			return nil, part.err
		}
		for _, found := range part.records {
			visit(found.record)
		}
	}
	return problems, nil
}
