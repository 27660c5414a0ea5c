package logarchive

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"sync"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/internal/wait/timescale"
	"github.com/weir-ml/weir/state"
)

const (
	// interval is how long entries are batched, and the pause before a retry.
	interval = time.Second
	// A snapshot is taken after snapshotSegments segments or snapshotBytes bytes of segments. This bounds the duration of
	// a restore.
	snapshotSegments = 600
	snapshotBytes    = 64 << 20
	// relistInterval is how long a busy shipper relies on its last listing. Listing again lets the shipper repair an
	// archive that was deleted.
	relistInterval = 5 * time.Minute
	// drainTimeout bounds the last upload of a leader that steps down.
	drainTimeout = time.Second
	// maxLag is the lag above which Status reports a problem.
	maxLag = 30 * time.Second
)

// ErrCompacted is returned by a Source for an entry that its log no longer has.
var ErrCompacted = errors.New("the Raft log entry was removed by log compaction")

// Head describes the leader's state at one index.
type Head struct {
	Index, Term uint64
	// Key encrypts the log up to Index. It is nil while the cluster's format has no archive.
	Key          *Key
	Archive      *weirv1.LogArchive
	Incarnation  uint32
	LastRun      uint64
	NeedsNumbers bool
}

func (h Head) stream() Stream { return Stream{Timeline(h.Archive.GetTimeline()), h.Key.name} }

// Source gives a Shipper access to the leader's log and state. It must be safe for concurrent use.
type Source interface {
	// Head returns the applied state, and a channel that is closed when that changes.
	Head() (Head, <-chan struct{}, error)
	// Command returns a committed entry, or nil for one of Raft's own.
	Command(index uint64) ([]byte, error)
	// Freeze returns the state for a snapshot.
	Freeze() (Head, io.WriterTo, error)
	// Barrier returns when all committed entries are applied. It fails unless the coordinator is still the leader.
	Barrier(context.Context) error
	// Reserve commits a reservation of run and version numbers.
	Reserve(context.Context, *weirv1.ReserveNumbers) error
}

// Shipper copies one leader's committed entries to the store. It buffers nothing: while the store is down the entries
// wait in the Raft log, and if they are compacted meanwhile, a snapshot replaces them.
type Shipper struct {
	// DeletionTime returns the time by which earlier timelines expire. It may be set before Run. Default: the wall clock.
	DeletionTime func(context.Context) (time.Time, error)
	// Renews makes the shipper raise the reservation at its start, and at each listing after new runs. That shows later that
	// earlier copies of the store are outdated (LA14). It may be set before Run.
	Renews bool

	store  blob.Store
	source Source
	logger *slog.Logger

	wake      chan struct{} // signaled when Flush is waiting
	attempted chan struct{} // closed after the first attempt to reserve numbers
	attempt   sync.Once

	// These fields are owned by Run.
	stream      Stream
	extent      extent
	listedAt    time.Time // zero if the store must be listed again
	snapshotted bool      // in this term
	reserved    bool      // in this term
	background  chan struct{}

	mu                 sync.Mutex // guards the fields below
	shipped            uint64
	progress           chan struct{} // closed when shipped changes
	behindSince        time.Time     // zero if nothing is waiting
	err                error         // the error of the last attempt
	conflicting        Timeline
	conflictingWriteAt time.Time
}

// NewShipper returns a shipper for one term.
func NewShipper(store blob.Store, source Source, logger *slog.Logger) *Shipper {
	return &Shipper{
		DeletionTime: func(context.Context) (time.Time, error) { return time.Now(), nil },

		store: store, source: source, logger: logger, wake: make(chan struct{}, 1), attempted: make(chan struct{}),
		background: make(chan struct{}, 1), progress: make(chan struct{}),
	}
}

// Run ships entries until ctx ends. While nothing is committed it makes no requests. Its only error is a BehindError.
func (s *Shipper) Run(ctx context.Context) error {
	defer func() { s.background <- struct{}{} }() // waits for a snapshot that is being written
	for ctx.Err() == nil {
		head, changed, err := s.source.Head()
		if err == nil && head.Key == nil {
			wait.Until(ctx, changed, time.Time{})
			continue
		}
		if err == nil && s.upToDate(head) {
			wait.Until(ctx, changed, time.Time{})
			s.markBehind()
			s.pause(ctx)
			continue
		}
		s.markBehind()
		start := time.Now()
		if err == nil {
			err = s.ship(ctx, head)
		}
		if behind, ok := errors.AsType[*BehindError](err); ok {
			return behind
		}
		if ctx.Err() != nil {
			break
		}
		s.record(head, start, err)
		if err != nil {
			s.listedAt = time.Time{}
			s.attempt.Do(func() { close(s.attempted) })
		}
		if now, _, _ := s.source.Head(); err != nil || (s.extent.index >= head.Index && now.Index > s.extent.index) {
			s.pause(ctx) // An error from Head is handled in the next iteration.
		}
	}
	s.drain(context.WithoutCancel(ctx))
	return nil
}

func (s *Shipper) pause(ctx context.Context) {
	wait.Until(ctx, s.wake, time.Now().Add(interval))
}

func (s *Shipper) upToDate(head Head) bool {
	return !s.listedAt.IsZero() && s.stream == head.stream() && s.extent.index == head.Index && !head.NeedsNumbers
}

// drain ships the last entries of a term, so that a clean shutdown loses nothing.
func (s *Shipper) drain(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, timescale.Of(drainTimeout))
	defer cancel()
	head, _, err := s.source.Head()
	if err != nil || head.Key == nil || s.stream != head.stream() || s.extent.index == 0 || s.extent.index >= head.Index {
		return
	}
	if err := s.writeSegment(ctx, head); err != nil {
		s.logger.Info("leaving the last log entries for the next leader to archive", "error", err)
	}
}

// ship writes the next segment toward head, or a snapshot if the entries are not available.
func (s *Shipper) ship(ctx context.Context, head Head) (err error) {
	if head.Archive == nil {
		if err := s.source.Reserve(ctx, &weirv1.ReserveNumbers{Timeline: string(NewTimeline("", head.Incarnation))}); err != nil {
			return err
		}
		if head, _, err = s.source.Head(); err != nil {
			return err
		}
	}
	if head.NeedsNumbers || s.stream != head.stream() || time.Since(s.listedAt) > relistInterval {
		if head, err = s.reconcile(ctx); err != nil {
			return err
		}
	}
	s.attempt.Do(func() { close(s.attempted) })
	if s.extent.index == head.Index {
		return nil
	}
	if s.extent.index > 0 {
		if err = s.writeSegment(ctx, head); !errors.Is(err, ErrCompacted) {
			// The first snapshot of a term makes the archive independent of what earlier leaders wrote.
			if err == nil && (!s.snapshotted || s.extent.segments >= snapshotSegments || s.extent.bytes >= snapshotBytes) {
				s.inBackground(func() { s.compact(ctx) })
			}
			return err
		}
	}
	if head, err = s.snapshot(ctx); err != nil {
		return err
	}
	s.stream = head.stream()
	s.extent = extent{index: head.Index}
	s.inBackground(func() { s.prune(ctx, head.stream()) })
	return nil
}

// reconcile lists the store to find where to continue, and reserves numbers. It returns the updated head.
func (s *Shipper) reconcile(ctx context.Context) (Head, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	listing, err := List(ctx, s.store)
	if err != nil {
		return Head{}, err
	}
	if err := s.verify(ctx, listing); err != nil {
		return Head{}, err
	}
	head, _, err := s.source.Head()
	if err != nil {
		return Head{}, err
	}
	s.recordConflict(listing.conflictingTimeline(head.stream().Timeline))
	if err := s.reserve(ctx, head, listing); err != nil {
		return Head{}, err
	}
	if head, _, err = s.source.Head(); err != nil {
		return Head{}, err
	}
	s.stream, s.extent = head.stream(), listing.extent(head.stream())
	s.listedAt = time.Now()
	return head, nil
}

// reserve makes sure that the store records the numbers that the state may assign. The store is written first.
func (s *Shipper) reserve(ctx context.Context, head Head, listing *Listing) error {
	r := Reservation{head.stream().Timeline, head.Archive.RunLimit, head.Archive.VersionLimit}
	isDue := s.Renews && (!s.reserved || head.LastRun+state.RunBlock > r.Runs)
	if !head.NeedsNumbers && !isDue {
		if slices.Contains(listing.reservations, r) {
			return nil
		}
		return r.Write(ctx, s.store)
	}
	committed := r
	var floor uint64
	if head.NeedsNumbers {
		floor, _ = listing.Reserved(r.Timeline)
		if head.LastRun == 0 && floor == 0 { // A new cluster may reuse the store of an older cluster that made no reservations.
			if err := TrainedRuns(ctx, s.store, func(number uint64) { floor = max(floor, number) }); err != nil {
				return err
			}
		}
		r.Runs = max(r.Runs, max(head.LastRun, floor)+state.RunBlock)
		r.Versions = max(r.Versions, head.Archive.HighestVersion+state.VersionBlock)
	}
	if s.reserved {
		r.Runs = max(r.Runs, head.LastRun+state.RunBlock)
	}
	// A reservation that was written but not committed may be in a copy of the store too.
	for s.Renews && (r == committed || slices.Contains(listing.reservations, r)) {
		r.Versions++
	}
	if err := r.Write(ctx, s.store); err != nil {
		return err
	}
	entry := &weirv1.ReserveNumbers{Timeline: string(r.Timeline), RunFloor: floor, RunLimit: r.Runs, VersionLimit: r.Versions}
	if err := s.source.Reserve(ctx, entry); err != nil {
		return err
	}
	s.reserved = true
	for _, old := range listing.reservations {
		if old.Timeline == r.Timeline && old != r && old.Runs <= r.Runs && old.Versions <= r.Versions {
			_ = s.store.Delete(ctx, old.key()) // A leftover is harmless, and the next reservation retries.
		}
	}
	return nil
}

func (s *Shipper) writeSegment(ctx context.Context, head Head) error {
	segment, last := binary.AppendUvarint(nil, head.Term), s.extent.index
	for last < head.Index && len(segment) < chunkBytes {
		last++
		data, err := s.source.Command(last)
		if err != nil {
			return fmt.Errorf("read log entry %d: %w", last, err)
		}
		if data != nil {
			segment = appendEntry(segment, last, data)
		}
	}
	size, err := head.Key.put(ctx, s.store, s.stream.segmentKey(s.extent.index+1, last), segment)
	if err != nil {
		return fmt.Errorf("write log entries: %w", err)
	}
	s.extent = extent{last, s.extent.segments + 1, s.extent.bytes + size}
	return nil
}

func (s *Shipper) snapshot(ctx context.Context) (Head, error) {
	head, content, err := s.source.Freeze()
	if err != nil {
		return head, err
	}
	return head, writeSnapshot(ctx, s.store, head, content)
}

// inBackground runs snapshot or pruning work in a goroutine, so that it does not delay segments. It drops the work if
// the previous goroutine is still running.
func (s *Shipper) inBackground(f func()) {
	select {
	case s.background <- struct{}{}:
	default:
		return
	}
	s.snapshotted, s.extent.segments, s.extent.bytes = true, 0, 0
	go func() { // Run waits for it.
		defer func() { <-s.background }()
		f()
	}()
}

// compact replaces the segments so far with a snapshot. After a failure, the next listing counts them again.
func (s *Shipper) compact(ctx context.Context) {
	if head, err := s.snapshot(ctx); err == nil {
		s.prune(ctx, head.stream())
	} else if ctx.Err() == nil {
		s.logger.Warn("log archive snapshot failed", "error", err)
	}
}

func (s *Shipper) prune(ctx context.Context, self Stream) {
	if err := prune(ctx, s.store, self, s.DeletionTime); err != nil && ctx.Err() == nil {
		s.logger.Warn("log archive pruning failed", "error", err)
	}
}
