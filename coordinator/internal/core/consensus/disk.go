package consensus

import (
	"cmp"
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

	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/wait"
)

// This file handles two failures of a coordinator's disk.
//
// A full disk makes the log reject entries, so a leader steps down and a follower stops acknowledging. Appends are
// atomic, so nothing needs repair. The log also rejects smaller entries until the rejected batch would fit. Otherwise a
// single coordinator would loop: win an election, fail the same write, and step down. See also candidacy.go.
//
// A hung disk blocks Raft's main loop while its heartbeats continue, so the followers would never start an election.
// The leader therefore writes a canary file beside the log. If that write times out, it transfers leadership. It exits
// only if it cannot become a follower: busy disks often stall briefly, and supervisors delay repeated restarts, which would
// cost the quorum.

// ErrLogNotWritten is returned when entries cannot be written to the disk.
var ErrLogNotWritten = errors.New("cannot write the Raft log")

// ErrDiskHangs is the error with which a leader exits when its disk hangs.
var ErrDiskHangs = errors.New("the disk is unresponsive")

// retryingStorage wraps Raft's storage to survive a full disk. It logs write failures, and retries the writes whose
// failure would make Raft panic.
type retryingStorage struct {
	raft.LogStore
	raft.StableStore
	logger *slog.Logger
	closed chan struct{}
	faults *fault.Plan // may be nil

	// probeSpace returns an error if the disk cannot store this many bytes. It is nil if the storage cannot be probed.
	probeSpace func(bytes int64) error

	mu             sync.Mutex // guards the fields below
	lastErr        error      // result of the last write
	appendErr      error      // the last append that failed, until one succeeds
	appendFailedAt time.Time
	requiredBytes  int64 // free bytes required before the next append; 0 unless the last one failed

	// truncated is set between deleting a conflicting suffix of the log and appending the leader's entries in its
	// place.
	truncated atomic.Bool
}

func newRetryingStorage(storage *Storage, logger *slog.Logger) *retryingStorage {
	cached, err := raft.NewLogCache(cachedEntries, storage.Logs)
	if err != nil {
		panic(fmt.Sprintf("coordinator: cache of the log: %v", err)) // only for an invalid cache size
	}
	return &retryingStorage{LogStore: cached, StableStore: storage.Stable, probeSpace: storage.TryRoom, logger: logger, closed: make(chan struct{})}
}

// cachedEntries is the number of recent entries kept in memory. Replication and the state machine read entries soon
// after they are written.
const cachedEntries = 256

// IsMonotonic implements raft.MonotonicLogStore by delegation. Raft leaves no index gaps in a monotonic store.
func (s *retryingStorage) IsMonotonic() bool {
	log, ok := s.LogStore.(raft.MonotonicLogStore)
	return ok && log.IsMonotonic()
}

// recordResult saves the result of a write, and logs transitions between failing and writable. A failed append
// takes precedence, because a full disk still stores votes.
func (s *retryingStorage) recordResult(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	err = cmp.Or(s.appendErr, err)
	if err != nil && s.lastErr == nil {
		s.logger.Error("cannot write the Raft log; this coordinator cannot commit changes until the log is writable", "error", err)
	}
	if err == nil && s.lastErr != nil {
		s.logger.Info("the Raft log is writable again")
	}
	s.lastErr = err
}

// lastError returns the error of the last write, or nil.
func (s *retryingStorage) lastError() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lastErr
}

// appendFailure returns the time and the error of a failed append, or a nil error if a later one has succeeded.
func (s *retryingStorage) appendFailure() (time.Time, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.appendFailedAt, s.appendErr
}

func (s *retryingStorage) clearAppendFailure() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.appendErr = nil
}

func (s *retryingStorage) StoreLog(log *raft.Log) error { return s.StoreLogs([]*raft.Log{log}) }

func (s *retryingStorage) StoreLogs(logs []*raft.Log) error {
	if s.truncated.Swap(false) { // After a failure here, Raft's cached last index would be too high until a restart.
		return s.retry(func() error { return s.LogStore.StoreLogs(logs) })
	}
	err := s.checkSpace()
	if err == nil {
		if err = s.LogStore.StoreLogs(logs); err != nil {
			s.recordRefused(logs, unquoteCacheError(err))
		} else if len(logs) > 0 {
			s.clearAppendFailure()
			s.faults.At(fault.EntryWritten, logs[len(logs)-1].Index)
		}
	}
	s.recordResult(err)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrLogNotWritten, err)
	}
	return nil
}

// unquoteCacheError returns the disk's own error message, which raft.LogCache quotes instead of wrapping it.
func unquoteCacheError(err error) error {
	var message string
	if _, scanErr := fmt.Sscanf(err.Error(), "unable to store logs within log store, err: %q", &message); scanErr != nil {
		return err
	}
	return errors.New(message)
}

// spaceMargin is the free space required, in addition to the rejected entries, before appends resume.
const spaceMargin = 1 << 20

// recordRefused records a failed append, and how much space its entries need.
func (s *retryingStorage) recordRefused(logs []*raft.Log, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.appendErr = err
	s.appendFailedAt = time.Now()
	s.requiredBytes = 0
	for _, log := range logs {
		s.requiredBytes += int64(len(log.Data))
	}
	s.requiredBytes += spaceMargin
}

// checkSpace returns an error while the last rejected entries would still not fit.
func (s *retryingStorage) checkSpace() error {
	s.mu.Lock()
	bytes := s.requiredBytes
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
	s.requiredBytes = 0
	return nil
}

// newSpaceProbe returns a function that writes the given number of bytes to a temporary file in directory. The file is
// unlinked first, so a crash does not leak the space.
func newSpaceProbe(directory string) func(bytes int64) error {
	return func(bytes int64) error {
		file, err := os.CreateTemp(directory, "room-")
		if err != nil {
			return err
		}
		if err = os.Remove(file.Name()); err == nil {
			_, err = io.CopyN(file, zeroReader{}, bytes)
		}
		if err == nil {
			err = file.Sync()
		}
		return errors.Join(err, file.Close())
	}
}

type zeroReader struct{}

func (zeroReader) Read(p []byte) (int, error) {
	clear(p)
	return len(p), nil
}

// DeleteRange deletes a prefix of the log (compaction) or a suffix that conflicts with the leader's log.
func (s *retryingStorage) DeleteRange(first, last uint64) error {
	oldest, err := s.FirstIndex()
	newest, lastErr := s.LastIndex()
	if errors.Join(err, lastErr) == nil && last >= newest {
		s.clearAppendFailure() // An installed snapshot, or an append that is retried until it succeeds, replaces the entries.
		if first > oldest {
			s.truncated.Store(true)
		}
	}
	return s.retry(func() error { return s.LogStore.DeleteRange(first, last) })
}

func (s *retryingStorage) Set(key, value []byte) error {
	return s.retry(func() error { return s.StableStore.Set(key, value) })
}

func (s *retryingStorage) SetUint64(key []byte, value uint64) error {
	return s.retry(func() error { return s.StableStore.SetUint64(key, value) })
}

// retry repeats a write until it succeeds, because Raft cannot recover from a failure to store a term or vote, or to
// delete entries. After close it gives up and returns nil. That is safe because the transport is already closed, so no
// peer can observe the lost write.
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
		case <-time.After(RetryInterval):
		}
	}
}

func (s *retryingStorage) close() { close(s.closed) }

// newCanary returns a function that writes and syncs a small file in directory.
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

// writeLatencies is a ring buffer of recent canary latencies, from which the timeout is derived.
type writeLatencies struct {
	recent []time.Duration // at most maxLatencySamples, oldest overwritten first
	next   int
}

const (
	maxLatencySamples = 1000
	// A write times out after timeoutFactor times the p99 latency, but never before the profile's timeout.
	timeoutFactor = 10
	// With fewer than minLatencySamples samples, the timeout is timeoutFactor times the profile's timeout.
	minLatencySamples = 10
)

func (w *writeLatencies) add(elapsed time.Duration) {
	if len(w.recent) < maxLatencySamples {
		w.recent = append(w.recent, elapsed)
		return
	}
	w.recent[w.next] = elapsed
	w.next = (w.next + 1) % maxLatencySamples
}

// timeout returns how long the next write may take. floor is the profile's timeout.
func (w *writeLatencies) timeout(floor time.Duration) time.Duration {
	if len(w.recent) < minLatencySamples {
		return timeoutFactor * floor
	}
	sorted := slices.Sorted(slices.Values(w.recent))
	return max(floor, timeoutFactor*sorted[(len(sorted)-1)*99/100])
}

// watchDisk writes the canary periodically until ctx is canceled, and steps down if a write times out.
func (l *Leadership) watchDisk(ctx context.Context) {
	if l.node.canary == nil {
		return
	}
	limits := profiles[l.node.cfg.Profile]
	term := l.node.raft.CurrentTerm()
	var latencies writeLatencies
	for ctx.Err() == nil {
		start := time.Now()
		written := make(chan struct{})
		l.node.futures.Go(func() {
			defer close(written)
			_ = l.node.canary() // Only latency matters here; the log reports write errors.
		})
		if hangs(ctx, written, latencies.timeout(limits.canaryTimeout), l.node.Slack) {
			l.stepDown(term, time.Since(start))
			wait.Until(ctx, written, time.Time{})
		}
		latencies.add(time.Since(start))
		wait.Until(ctx, nil, start.Add(limits.canaryInterval))
	}
}

// hangs waits for a write and reports whether it has timed out. After the timeout, it also waits for the slack, so that a
// write that was suspended together with this process has time to complete (L8).
func hangs(ctx context.Context, written <-chan struct{}, timeout time.Duration, slack func() time.Duration) bool {
	return wait.Until(ctx, written, time.Now().Add(timeout)) && wait.Until(ctx, written, time.Now().Add(slack())) && !wait.IsClosed(written)
}

// stepDown transfers leadership after a disk stall. Without a reachable successor, it only logs the stall.
func (l *Leadership) stepDown(term uint64, stallDuration time.Duration) {
	successors := l.reachableVoters()
	if len(successors) == 0 {
		l.node.logger.Error("the disk is unresponsive, and no other coordinator responds", "silence", stallDuration)
		return
	}
	l.node.logger.Error("the disk is unresponsive; transferring leadership", "silence", stallDuration)
	l.resign()
	l.node.exitUnlessDeposed(term)
	for _, successor := range successors {
		err := l.node.requestElection(successor)
		if err == nil {
			return
		}
		l.node.logger.Warn("the successor is not responding", "successor", successor, "error", err)
	}
}

// requestElection makes a voter start an election. That is the last step of Raft's LeadershipTransfer, which cannot be used
// because it runs in the blocked main loop.
func (n *Node) requestElection(voter raft.ServerID) error {
	ctx, cancel := context.WithTimeout(context.Background(), profiles[n.cfg.Profile].election)
	defer cancel()
	self := []byte(n.cfg.Self.ID)
	request := &raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: self, Addr: self}}
	return n.await(ctx, func() error {
		return n.transport.TimeoutNow(voter, raft.ServerAddress(voter), request, new(raft.TimeoutNowResponse))
	})
}

// recoveryTimeout is how long a leader that has stepped down may take to become a follower.
const recoveryTimeout = 5 * time.Second

// exitUnlessDeposed makes the coordinator exit unless it enters a later term within recoveryTimeout. Raft stores a term
// before it enters it, so a later term shows both that the disk works and that this leader's heartbeats have stopped.
func (n *Node) exitUnlessDeposed(term uint64) {
	time.AfterFunc(recoveryTimeout, func() {
		if n.raft.CurrentTerm() > term {
			return
		}
		select {
		case n.diskHung <- fmt.Errorf("coordinator: %w: a write to %s stalled, and the coordinator did not recover within %v",
			ErrDiskHangs, n.cfg.Directory, recoveryTimeout):
		default: // already reported
		}
	})
}

// reachableVoters returns the other voters that respond to heartbeats.
func (l *Leadership) reachableVoters() (voters []raft.ServerID) {
	unreachable := l.Unreachable()
	for _, server := range l.node.servers() {
		if server.Suffrage == raft.Voter && server.ID != raft.ServerID(l.node.cfg.Self.ID) && !unreachable[string(server.ID)] {
			voters = append(voters, server.ID)
		}
	}
	return voters
}
