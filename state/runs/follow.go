package runs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/runs/summary"
)

const (
	// readAhead is the number of batches that are prefetched while others are written to the index.
	readAhead = 4
	// runsPerTx is the approximate number of runs per transaction. It keeps writeLock from being held for long.
	runsPerTx = 2000
)

// Follow updates the index to head, the batch that the replicated state references.
func (a *Archive) Follow(ctx context.Context, head Head) error {
	unlock, err := a.followLock.Lock(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	indexed, err := a.base(ctx, head)
	if err != nil || indexed.Number >= head.Number {
		return err
	}
	err = a.follow(ctx, indexed, head)
	if errors.Is(err, errOtherCluster) {
		if err = a.lockAndReset(ctx, err); err == nil {
			err = a.follow(ctx, Head{}, head)
		}
	}
	return err
}

// errOtherCluster means that the index's last batch is not part of this cluster's hash chain.
var errOtherCluster = errors.New("runs: the index belongs to another cluster")

func (a *Archive) follow(ctx context.Context, indexed, head Head) error {
	heads, err := a.chain(ctx, indexed, head)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	var readers sync.WaitGroup
	defer func() { cancel(); readers.Wait() }()
	batches := make(chan chan batch, readAhead)
	readers.Go(func() {
		defer close(batches)
		for _, h := range heads {
			result := make(chan batch, 1)
			select {
			case batches <- result:
				readers.Go(func() { result <- a.prepare(ctx, h) })
			case <-ctx.Done():
				return
			}
		}
	})
	var pending []batch
	count, first := 0, indexed
	for result := range batches {
		next := <-result
		if errors.Is(next.err, errLost) {
			a.logger.Error("run lists are incomplete; restore the missing records to the blob store and restart this coordinator", "error", next.err)
		} else if next.err != nil {
			return next.err
		} else if next.previous != indexed.Digest {
			if indexed == first && indexed.Number > 0 {
				return errOtherCluster
			}
			return fmt.Errorf("runs: archive batches are out of sequence: got %s after %s", next.head.Key(), indexed.Key())
		}
		indexed = next.head
		pending = append(pending, next)
		count += len(next.rows) + len(next.removed)
		if count >= runsPerTx || indexed == head {
			if err := a.add(ctx, pending); err != nil {
				return err
			}
			pending, count = nil, 0
		}
	}
	return context.Cause(ctx)
}

// base returns the batch from which to continue indexing. It first resets an index that is corrupt or belongs to
// another cluster.
func (a *Archive) base(ctx context.Context, head Head) (Head, error) {
	unlock, err := a.writeLock.Lock(ctx)
	if err != nil {
		return Head{}, err
	}
	defer unlock()
	if a.corrupt.Swap(false) {
		if err := a.resetLocked(ErrCorrupt); err != nil {
			return Head{}, fmt.Errorf("runs: index: %w", err)
		}
	}
	if (head.Number == 0 && a.head.Number == 0) || a.head == head {
		return a.head, nil
	}
	// After a restart, the index may be ahead of the state, which is still replaying the log.
	digest := ""
	known := Head{min(a.head.Number, head.Number), head.Digest}
	if a.head.Number > 0 && known.Number > 0 {
		err = a.database().QueryRowContext(ctx, "SELECT digest FROM batch WHERE number = ?", known.Number).Scan(&digest)
	}
	if isCorrupt(err) || (err == nil && a.head.Number >= head.Number && digest != head.Digest) {
		err = a.resetLocked(cmp.Or(err, errOtherCluster))
	}
	if err != nil {
		return Head{}, fmt.Errorf("runs: index: %w", err)
	}
	return a.head, nil
}

// resetLocked empties the index so that it is rebuilt. The caller must hold writeLock.
func (a *Archive) resetLocked(reason error) error {
	a.logger.Warn("rebuilding the index of finished runs", "path", a.path, "reason", reason)
	err := a.reset()
	if err != nil {
		a.corrupt.Store(true) // Retry later; the disk may be full.
	}
	return err
}

func (a *Archive) lockAndReset(ctx context.Context, reason error) error {
	unlock, err := a.writeLock.Lock(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	return a.resetLocked(reason)
}

// batch is a batch that was read and converted to rows.
type batch struct {
	head     Head
	previous string
	rows     []row
	removed  []*weirv1.RemovedRun
	err      error // errLost if the batch is missing or corrupt
}

func (a *Archive) prepare(ctx context.Context, h Head) batch {
	stored, err := a.read(ctx, h)
	if err != nil {
		return batch{head: h, err: err}
	}
	b := batch{head: h, previous: stored.Previous, removed: stored.Removed, rows: make([]row, len(stored.Records))}
	for i, record := range stored.Records {
		b.rows[i] = row{summary.Of(record.Run), record.Run.GetRequestId(), h.Number, i}
	}
	return b
}

// add appends batches to the index in one transaction.
func (a *Archive) add(ctx context.Context, batches []batch) error {
	unlock, err := a.writeLock.Lock(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	err = a.write(ctx, func(w *writer) error {
		// Written pages stay in the connection's cache, so archiving alone would fill it with pages that no query reads.
		if _, err := w.tx.Exec("PRAGMA shrink_memory"); err != nil {
			return err
		}
		for _, b := range batches {
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			for _, r := range b.rows {
				if err := w.put(r); err != nil {
					return err
				}
			}
			for _, run := range b.removed {
				if err := w.remove(run.Number); err != nil {
					return err
				}
			}
			if err := w.exec("INSERT INTO batch VALUES (?, ?, ?)", b.head.Number, b.head.Digest, b.err != nil); err != nil {
				return err
			}
		}
		return nil
	})
	if isCorrupt(err) {
		_ = a.resetLocked(err) // If this fails, the next attempt reports it.
	}
	if err != nil {
		return fmt.Errorf("runs: add to index: %w", err)
	}
	for _, b := range batches {
		for _, r := range b.rows {
			delete(a.seen, r.summary.Id) // If the run is live, SyncLive must rewrite its row.
		}
		for _, run := range b.removed {
			delete(a.seen, run.Id)
		}
		a.head = b.head
	}
	return nil
}

// Live describes how the runs in the replicated state have changed since they were last indexed.
type Live struct {
	Changed []*weirv1.Run
	// Revisions is parallel to Changed.
	Revisions []uint64
	Gone      []string
	// Head is the newest batch that the state references.
	Head Head
}

// SyncLive updates the rows of the runs in the replicated state. It calls diff with the indexed revision of each such
// run.
func (a *Archive) SyncLive(ctx context.Context, diff func(seen map[string]uint64) Live) error {
	unlock, err := a.writeLock.Lock(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	live := diff(a.seen)
	if a.head.Number < live.Head.Number {
		live.Gone = nil // Their records may be in a batch that is not indexed yet, so keep their rows until then.
	}
	if len(live.Changed)+len(live.Gone) == 0 {
		return nil
	}
	err = a.write(ctx, func(w *writer) error {
		for _, id := range live.Gone { // Rows that were archived in the meantime stay.
			var number uint64
			if err := w.tx.QueryRow("SELECT coalesce(max(number), 0) FROM run WHERE id = ? AND batch = 0", id).Scan(&number); err != nil {
				return err
			}
			if err := w.remove(number); err != nil {
				return err
			}
		}
		for _, run := range live.Changed {
			if err := w.put(row{summary: summary.Of(run), request: run.GetRequestId()}); err != nil {
				return err
			}
		}
		return nil
	})
	if isCorrupt(err) {
		return a.readError(err)
	} else if err != nil {
		return fmt.Errorf("runs: write to index: %w", err)
	}
	for _, id := range live.Gone {
		delete(a.seen, id)
	}
	for i, run := range live.Changed {
		a.seen[run.Id] = live.Revisions[i]
	}
	return nil
}
