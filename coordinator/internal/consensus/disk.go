package consensus

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/weir-ml/weir/coordinator/internal/wait"
	"github.com/weir-ml/weir/internal/fault"
)

// What a coordinator does when its disk fails it.
//
// Full: the log refuses entries, so a leader steps down and a follower does not answer for them. Nothing is half written,
// since the log commits whole. Until there is space for what was refused, it takes no smaller entries either: with these a coordinator
// that is alone would be elected, refuse the same again, and be elected again. Then everything goes on.
//
// Hanging: raft waits for the disk in the goroutine that would notice, while its heartbeats go on, so the others would never
// elect another leader. The leader therefore writes a canary beside the log, and when that is late it hands over and ends.

// ErrLogNotWritten marks entries that the disk has refused.
var ErrLogNotWritten = errors.New("cannot write the Raft log")

// ErrDiskHangs ends a leader.
var ErrDiskHangs = errors.New("the disk is unresponsive")

// retryingStorage is raft's storage. It tells people when the disk is full, and bears with it where raft would panic.
type retryingStorage struct {
	raft.LogStore
	raft.StableStore
	logger *slog.Logger
	closed chan struct{}
	faults *fault.Plan // nil for none

	// probeSpace returns an error if the disk has no room for so many bytes; nil if that cannot be tried.
	probeSpace func(bytes int64) error

	mu      sync.Mutex // guards the fields below
	lastErr error      // of the last write
	refused int64      // bytes of the entries that were refused last; 0 if the last ones were written

	// truncated is set while the newest entries are deleted and those of the leader, which follow at once, are not written.
	truncated atomic.Bool
}

func newretryingStorage(storage *Storage, logger *slog.Logger) *retryingStorage {
	cached, err := raft.NewLogCache(cachedEntries, storage.Logs)
	if err != nil {
		panic(fmt.Sprintf("coordinator: cache of the log: %v", err)) // its size is wrong
	}
	return &retryingStorage{LogStore: cached, StableStore: storage.Stable, probeSpace: storage.TryRoom, logger: logger, closed: make(chan struct{})}
}

// cachedEntries is how many entries stay in memory for those that follow and for the state, which read them soon after they are written.
const cachedEntries = 256

// IsMonotonic implements raft.MonotonicLogStore as the log below does: raft then leaves no gap.
func (s *retryingStorage) IsMonotonic() bool {
	log, ok := s.LogStore.(raft.MonotonicLogStore)
	return ok && log.IsMonotonic()
}

// recordResult keeps the outcome of a write, and tells when it changes.
func (s *retryingStorage) recordResult(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil && s.lastErr == nil {
		s.logger.Error("cannot write the Raft log; this coordinator cannot commit changes until the log is writable", "error", err)
	}
	if err == nil && s.lastErr != nil {
		s.logger.Info("the Raft log is writable again")
	}
	s.lastErr = err
}

// lastError returns why the last write failed, or nil.
func (s *retryingStorage) lastError() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lastErr
}

func (s *retryingStorage) StoreLog(log *raft.Log) error { return s.StoreLogs([]*raft.Log{log}) }

func (s *retryingStorage) StoreLogs(logs []*raft.Log) error {
	if s.truncated.Swap(false) { // raft would take the log for longer than it is until it is started again
		return s.retry(func() error { return s.LogStore.StoreLogs(logs) })
	}
	err := s.checkSpace()
	if err == nil {
		if err = s.LogStore.StoreLogs(logs); err != nil {
			s.recordRefused(logs)
		} else if len(logs) > 0 {
			s.faults.At(fault.EntryWritten, logs[len(logs)-1].Index)
		}
	}
	s.recordResult(err)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrLogNotWritten, err)
	}
	return nil
}

// spaceMargin is how much more than the refused entries must fit before the next ones are written.
const spaceMargin = 1 << 20

// recordRefused notes what has found no room.
func (s *retryingStorage) recordRefused(logs []*raft.Log) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.refused = 0
	for _, log := range logs {
		s.refused += int64(len(log.Data))
	}
	s.refused += spaceMargin
}

// checkSpace returns an error while there is none for the entries that were refused last.
func (s *retryingStorage) checkSpace() error {
	s.mu.Lock()
	bytes := s.refused
	s.mu.Unlock()
	if bytes == 0 {
		return nil
	}
	if s.probeSpace != nil {
		if err := s.probeSpace(bytes); err != nil {
			return err
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.refused = 0
	return nil
}

// newSpaceProbe returns a function that writes so many bytes to a file in directory. The file has no name by then, so none is left after a crash.
func newSpaceProbe(directory string) func(bytes int64) error {
	return func(bytes int64) error {
		file, err := os.CreateTemp(directory, "room-")
		if err != nil {
			return err
		}
		if err = os.Remove(file.Name()); err == nil {
			_, err = io.CopyN(file, zeros{}, bytes)
		}
		if err == nil {
			err = file.Sync()
		}
		return errors.Join(err, file.Close())
	}
}

type zeros struct{}

func (zeros) Read(p []byte) (int, error) {
	clear(p)
	return len(p), nil
}

// DeleteRange deletes the oldest entries, or the newest if they are not those of the leader.
func (s *retryingStorage) DeleteRange(first, last uint64) error {
	oldest, err := s.FirstIndex()
	newest, lastErr := s.LastIndex()
	if errors.Join(err, lastErr) == nil && first > oldest && last >= newest {
		s.truncated.Store(true)
	}
	return s.retry(func() error { return s.LogStore.DeleteRange(first, last) })
}

func (s *retryingStorage) Set(key, value []byte) error {
	return s.retry(func() error { return s.StableStore.Set(key, value) })
}

func (s *retryingStorage) SetUint64(key []byte, value uint64) error {
	return s.retry(func() error { return s.StableStore.SetUint64(key, value) })
}

// retry repeats a write until it succeeds: raft has no use for the failure of a term, a vote or a deletion. After close it gives up
// without saying so, which does no harm, since nothing that follows from it leaves this coordinator any more.
func (s *retryingStorage) retry(write func() error) error {
	for {
		err := write()
		s.recordResult(err)
		if err == nil {
			return nil
		}
		select {
		case <-s.closed:
			return nil
		case <-time.After(wait.RetryInterval):
		}
	}
}

func (s *retryingStorage) close() { close(s.closed) }

// newCanary returns a function that writes to a file in directory and returns when the disk has it.
func newCanary(directory string) (write func() error, closeFile func() error, err error) {
	file, err := os.OpenFile(filepath.Join(directory, "canary"), os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, nil, err
	}
	return func() error {
		if _, err := file.WriteAt([]byte("alive\n"), 0); err != nil {
			return err
		}
		return file.Sync()
	}, file.Close, nil
}

// writeLatencies remembers how long a disk took lately.
type writeLatencies struct {
	recent []time.Duration // at most maxLatencySamples, oldest overwritten first
	next   int
}

const (
	maxLatencySamples = 1000
	// A write is late when it takes tardiness times as long as 99 of 100 others, and never before the limit of the profile.
	timeoutFactor = 10
	// As long as fewer than this have been seen, the limit is tardiness times that of the profile.
	minLatencySamples = 10
)

func (p *writeLatencies) add(took time.Duration) {
	if len(p.recent) < maxLatencySamples {
		p.recent = append(p.recent, took)
		return
	}
	p.recent[p.next] = took
	p.next = (p.next + 1) % maxLatencySamples
}

// limit returns how long the next write may take; least is that of the profile.
func (p *writeLatencies) limit(least time.Duration) time.Duration {
	if len(p.recent) < minLatencySamples {
		return timeoutFactor * least
	}
	sorted := slices.Sorted(slices.Values(p.recent))
	return max(least, timeoutFactor*sorted[(len(sorted)-1)*99/100])
}

// watchDisk writes the canary until ctx ends. When it is late, the term ends.
func (l *Leadership) watchDisk(ctx context.Context) {
	if l.node.canary == nil {
		return
	}
	limits := profiles[l.node.cfg.Profile]
	var pulse writeLatencies
	for ctx.Err() == nil {
		began := time.Now()
		written := make(chan struct{})
		l.node.futures.Go(func() {
			defer close(written)
			_ = l.node.canary() // the log meets the same error, and tells it
		})
		late := time.AfterFunc(pulse.limit(limits.canaryTimeout), func() { l.abdicate(time.Since(began)) })
		select {
		case <-written:
			pulse.add(time.Since(began))
		case <-ctx.Done():
		}
		late.Stop()
		wait.Until(ctx, nil, began.Add(limits.canaryInterval))
	}
}

// abdicate lets another coordinator lead and ends this one. One that is alone can only wait.
func (l *Leadership) abdicate(silence time.Duration) {
	successor := l.successor()
	if successor == "" {
		l.node.logger.Error("the disk is unresponsive, and no other coordinator responds", "silence", silence)
		return
	}
	l.node.logger.Error("the disk is unresponsive; transferring leadership and exiting", "silence", silence, "successor", successor)
	l.resign()
	ctx, cancel := context.WithTimeout(context.Background(), profiles[l.node.cfg.Profile].election)
	defer cancel()
	// LeadershipTransfer would wait for the disk, in the same loop as the log. This is what it says to the successor in the end.
	request := &raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{
		ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(l.node.cfg.Self.ID), Addr: []byte(l.node.cfg.Self.ID),
	}}
	err := l.node.await(ctx, func() error {
		return l.node.transport.TimeoutNow(successor, raft.ServerAddress(successor), request, new(raft.TimeoutNowResponse))
	})
	if err != nil {
		l.node.logger.Warn("the successor is not responding; the other coordinators will elect a leader after a timeout", "error", err)
	}
	select {
	case l.node.stuck <- fmt.Errorf("coordinator: %w: nothing was written to %s for %v", ErrDiskHangs, l.node.cfg.Directory, silence.Round(time.Millisecond)):
	default: // said already
	}
}

// successor returns a voter that answers, or "".
func (l *Leadership) successor() raft.ServerID {
	silent := l.Unreachable()
	for _, server := range l.node.servers() {
		if server.Suffrage == raft.Voter && server.ID != raft.ServerID(l.node.cfg.Self.ID) && !silent[string(server.ID)] {
			return server.ID
		}
	}
	return ""
}
