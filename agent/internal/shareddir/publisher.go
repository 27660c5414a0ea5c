package shareddir

import (
	"context"
	"errors"
	"maps"
	"os"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/weir-ml/weir/checkpoint/command"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/wait"
)

const (
	// scanFactor is the pause after a scan, as a multiple of its duration.
	scanFactor = 20
	// retryInterval is the pause after an error.
	retryInterval = time.Second
	// busyWarningAfter is how long a directory may keep changing before the user is warned.
	busyWarningAfter = 10 * time.Minute
)

// publisherState is the state that a publisher passes to the next publisher when its own rank exits.
type publisherState struct {
	// Stored describes the directory as of the changes in Part.
	Stored stamps
	Part   part
	// Key is where the last part was published.
	Key string
}

// publisher uploads the changes of one machine's directory. It is not safe for concurrent use.
type publisher struct {
	dir  *Dir
	lock *os.File // set while this rank is the machine's publisher
	publisherState
	// seen is the last scan. It has not changed since changedAt, and has been unpublished since busySince.
	seen                 stamps
	changedAt, busySince time.Time
	// waitingSince is when the last part with requests was published.
	waitingSince time.Time
	notBefore    time.Time
}

// elect makes this rank the machine's publisher if no other rank has that role, and reports whether this rank is the publisher.
func (p *publisher) elect() bool {
	if p.lock != nil {
		return true
	}
	d := p.dir
	var lock *os.File
	err := d.cfg.User.Do(func() (err error) {
		lock, err = openLockFile(d.path(publisherFile))
		return err
	})
	// Taking the file away keeps a successor from using outdated state if this agent crashes.
	if err != nil || !tryLock(lock, unix.LOCK_EX) || d.readJSON(d.path(stateFile), command.MaxTreeBytes, &p.publisherState) != nil ||
		d.cfg.User.Do(func() error { return os.Remove(d.path(stateFile)) }) != nil {
		unlock(lock)
		return false
	}
	p.lock = lock
	return true
}

// resign lets another rank take over.
func (p *publisher) resign() {
	if p.lock == nil {
		return
	}
	if err := p.dir.writeJSON(p.dir.path(stateFile), p.publisherState); err != nil {
		p.dir.warn("no further checkpoints are stored from this node: %v", err)
	}
	unlock(p.lock)
}

// poll does whatever is due.
func (p *publisher) poll(ctx context.Context) (err error) {
	start := time.Now()
	if start.Before(p.notBefore) {
		return nil
	}
	if !p.elect() {
		p.notBefore = start.Add(scanInterval)
		return nil
	}
	if waiting, explicit := p.dir.requests(); explicit || p.Part.Explicit {
		err = errors.Join(p.serveShares(ctx), p.serveCommit(ctx, waiting))
	} else {
		err = p.watch(ctx)
	}
	if err != nil {
		p.notBefore = time.Now().Add(retryInterval)
	}
	return err
}

// serveCommit publishes the directory once its ranks wait in a commit, and releases them when rank 0 has acknowledged
// it. The ranks write nothing meanwhile, so the checkpoint cannot be torn.
func (p *publisher) serveCommit(ctx context.Context, waiting map[uint32]request) error {
	if !p.Part.Explicit {
		if err := p.publish(ctx, part{Explicit: true}); err != nil {
			return err
		}
	}
	for _, r := range waiting {
		if len(waiting) < r.LocalSize {
			return nil
		}
	}
	if len(waiting) == 0 {
		return nil
	}
	if !maps.Equal(waiting, p.Part.Waiting) {
		committed := "."
		if isInBackground(waiting) {
			committed = command.ScriptDir
		}
		found, err := p.dir.scanBelow(committed)
		if err == nil {
			found.awaitTick(ctx)
			err = p.record(ctx, found)
		}
		if errors.Is(err, errUnstorable) {
			return p.dir.release(waiting, err.Error())
		}
		if err != nil {
			return err
		}
		p.waitingSince = time.Now()
		return p.publish(ctx, part{Explicit: true, Waiting: waiting})
	}
	r, err := p.readReceipt(ctx)
	if err != nil || r.Completed[p.Part.Writer] < p.Part.Seq {
		p.notBefore = time.Now().Add(min(time.Since(p.waitingSince)/4, scanInterval))
		return err
	}
	p.Part.Waiting = nil
	return p.dir.release(waiting, r.Error)
}

// watch publishes the directory of a command that does not commit, once it has been quiet for a while.
func (p *publisher) watch(ctx context.Context) error {
	now := time.Now()
	found, err := p.dir.scan()
	p.notBefore = now.Add(max(scanInterval, scanFactor*time.Since(now)))
	if err != nil {
		return err
	}
	if !maps.Equal(found, p.seen) {
		p.seen, p.changedAt = found, now
	}
	switch {
	case !p.Part.Busy && maps.Equal(found, p.Stored):
		return nil
	case !p.Part.Busy:
		p.busySince = now
		return p.publish(ctx, part{Busy: true})
	case now.Sub(p.changedAt) >= quietPeriod:
		return p.publishIfUnchanged(ctx, found)
	case !p.busySince.IsZero() && now.Sub(p.busySince) > busyWarningAfter:
		p.dir.warn("$WEIR_CHECKPOINTS keeps changing, so no checkpoint is stored; write logs elsewhere, or call weir.checkpoint().commit(step)")
	}
	return nil
}

// flush publishes the last changes of a command that does not commit, after this rank has exited. It does so only if the
// files are known to be complete or have not changed since the last scan.
func (p *publisher) flush(ctx context.Context, complete bool) error {
	if _, explicit := p.dir.requests(); explicit || !p.elect() || p.Part.Explicit {
		return nil
	}
	found, err := p.dir.scan()
	if err != nil || (!p.Part.Busy && maps.Equal(found, p.Stored)) || (!complete && !maps.Equal(found, p.seen)) {
		return err
	}
	if err := p.publish(ctx, part{Busy: true}); err != nil {
		return err
	}
	found.awaitTick(ctx)
	return p.publishIfUnchanged(ctx, found)
}

// publishIfUnchanged uploads the directory, and publishes it unless the command has written to it meanwhile.
func (p *publisher) publishIfUnchanged(ctx context.Context, found stamps) error {
	if _, err := p.readReceipt(ctx); err != nil {
		return err
	}
	recordErr := p.record(ctx, found)
	if after, err := p.dir.scan(); err != nil || !maps.Equal(after, found) {
		return err
	}
	if recordErr != nil {
		return recordErr
	}
	return p.publish(ctx, part{})
}

// record uploads what differs between found and p.Stored, and adds it to the changes. After an error, the uploads that
// have succeeded are kept.
func (p *publisher) record(ctx context.Context, found stamps) error {
	if p.Part.Changes == nil {
		p.Part.Changes = make(map[string]command.Change)
	}
	for name := range p.Stored {
		if _, exists := found[name]; !exists {
			p.Part.Seq++
			p.Part.Changes[name] = command.Change{Seq: p.Part.Seq}
			delete(p.Stored, name)
		}
	}
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(found)), func(name string) bool {
		stored, ok := p.Stored[name]
		return ok && stored == found[name]
	})
	changes := make([]command.Change, len(names))
	location := p.dir.cfg.Location
	group, groupCtx := errgroup.WithContext(ctx)
	group.SetLimit(command.Transfers)
	for i, name := range names {
		p.Part.Seq++
		upload := command.Upload{Try: location.Try, Started: location.Started, Writer: p.Part.Writer, Seq: p.Part.Seq}
		group.Go(func() error {
			if err := groupCtx.Err(); err != nil {
				return err
			}
			entry, err := p.dir.store(groupCtx, name, found[name], upload)
			if err != nil {
				_ = upload.Discard(ctx, p.dir.cfg.Store, location.Step) // The sweep deletes any rest.
				return err
			}
			changes[i] = command.Change{Seq: upload.Seq, Entry: entry}
			return nil
		})
	}
	err := group.Wait()
	for i, name := range names {
		if changes[i].Entry != nil {
			p.Part.Changes[name], p.Stored[name] = changes[i], found[name]
		}
	}
	return err
}

// publish replaces this machine's part by one with the flags and requests of next.
func (p *publisher) publish(ctx context.Context, next part) error {
	p.Part.Seq++
	next.Part = p.Part.Part
	encoded, key := next, p.dir.partKey(next.Writer, next.Seq)
	if next.Busy {
		encoded.Changes = nil
	}
	// A failed write may still take effect and be acknowledged, so it is repeated rather than replaced.
	for err := p.dir.put(ctx, key, encoded); err != nil; err = p.dir.put(ctx, key, encoded) {
		p.dir.report(ctx, err)
		if !wait.Sleep(ctx, retryInterval) {
			p.Part.Waiting = nil // The next publisher must publish the requests again.
			return err
		}
	}
	if p.Key != "" {
		_ = p.dir.cfg.Store.Delete(ctx, p.Key) // Rank 0 reads only the latest.
	}
	p.Part, p.Key = next, key
	return nil
}

// readReceipt returns rank 0's receipt, and forgets the changes that rank 0 has merged.
func (p *publisher) readReceipt(ctx context.Context) (r receipt, err error) {
	if err := p.dir.get(ctx, p.dir.key(receiptKey), &r); err != nil && !errors.Is(err, blob.ErrNotFound) {
		return r, err
	}
	maps.DeleteFunc(p.Part.Changes, func(_ string, c command.Change) bool { return c.Seq <= r.Merged[p.Part.Writer] })
	return r, nil
}
