// Package tasklog uploads the output of tasks to the blob store. It splits the output into lines, redacts secrets,
// batches the lines into immutable chunks, and enforces a size limit.
//
// Open returns a Shipper, whose streams a process writes to. Tail follows the output file of a process that outlives
// the agent. Each owns background goroutines until it is closed or stopped.
package tasklog

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/wait"
)

const (
	// maxLineBytes is the length at which lines are split.
	maxLineBytes = 64 << 10
	// chunkBytes is the amount of buffered output that triggers an immediate upload.
	chunkBytes = 64 << 10
	// maxPendingBytes bounds the buffer, and therefore the size of a chunk, except for the tail of a log over its
	// limit.
	maxPendingBytes = 1 << 20
	// Output is batched for minBatchDelay, so that not every line costs an object. The delay grows with the number of
	// stored chunks, up to maxBatchDelay.
	minBatchDelay = 250 * time.Millisecond
	maxBatchDelay = 2 * time.Second
	// storeTimeout bounds one upload, retryInterval is the delay after a failed one, and closeTimeout is how long Close
	// waits for the rest of the log.
	storeTimeout  = 10 * time.Second
	retryInterval = 250 * time.Millisecond
	closeTimeout  = 5 * time.Second
)

// Shipper uploads one task's output to the blob store, as numbered chunks of JSON lines below a prefix:
//
//	{"t": RFC 3339 time, "s": "stdout" or "stderr", "m": text}
//
// A process that writes faster than the store accepts is subject to backpressure. While the store is failing, the
// oldest lines are dropped instead and replaced by a note with their count, so that an outage never blocks a task.
type Shipper struct {
	store  blob.Store
	prefix string
	logger *slog.Logger
	// baseChunk is the number of chunks that were stored earlier. onStored, if not nil, is called with each new chunk's
	// number and the source offset that it reaches.
	baseChunk int
	onStored  func(number int, offset int64)

	hasLines chan struct{} // signaled while lines are pending
	hasChunk chan struct{} // signaled while a full chunk is pending
	closed   chan struct{}
	done     chan struct{} // closed when the upload goroutine has exited
	cancel   func()        // cancels all uploads

	mu       sync.Mutex // guards the fields below
	hasSpace sync.Cond  // signaled when pending is taken or the store starts failing
	pending  []byte     // encoded lines
	dropped  int        // lines dropped before pending
	lost     int        // all lines that were dropped or never stored
	failing  bool
	offset   int64 // see setOffset
	// limit is nil if the log is unlimited.
	limit *logLimit
}

// Open starts a shipper that appends to a log with the given number of stored chunks. limitBytes bounds the size of
// the log; 0 means no limit. onStored may be nil. The caller must call Close.
func Open(store blob.Store, prefix string, logger *slog.Logger, limitBytes int64, chunks int, onStored func(number int, offset int64)) *Shipper {
	// The context is independent of the agent's, because the last lines matter most during shutdown.
	ctx, cancel := context.WithCancel(context.Background())
	s := &Shipper{
		store: store, prefix: prefix, logger: logger, limit: newLogLimit(limitBytes), baseChunk: chunks, onStored: onStored,
		hasLines: make(chan struct{}, 1), hasChunk: make(chan struct{}, 1),
		closed: make(chan struct{}), done: make(chan struct{}), cancel: cancel,
	}
	s.hasSpace.L = &s.mu
	go s.upload(ctx)
	return s
}

// Close uploads the remaining output, and gives up after closeTimeout. The shipper's streams must not be used
// afterward.
func (s *Shipper) Close() {
	timer := time.AfterFunc(closeTimeout, s.cancel)
	s.mu.Lock()
	s.pending = append(s.pending, s.limit.finish()...)
	s.mu.Unlock()
	close(s.closed)
	<-s.done
	timer.Stop()
	s.cancel()
}

// LostLines returns how many lines the store has not accepted. The result is final after Close.
func (s *Shipper) LostLines() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return uint64(s.lost)
}

// upload stores chunks in order until the shipper is closed.
func (s *Shipper) upload(ctx context.Context) {
	defer close(s.done)
	for number := s.baseChunk + 1; ; number++ {
		chunk, offset := s.nextChunk(number)
		if len(chunk) == 0 {
			return
		}
		if !s.put(ctx, fmt.Sprintf("%s/%08d.jsonl", s.prefix, number), chunk) {
			rest, _ := s.takePending()
			lines := bytes.Count(chunk, newline) + bytes.Count(rest, newline)
			s.logger.Warn("cannot store the end of the task log", "lines", lines)
			s.mu.Lock()
			s.lost += lines
			s.mu.Unlock()
			return
		}
		if s.onStored != nil {
			s.onStored(number, offset)
		}
	}
}

// nextChunk waits for the next batch of lines. It returns an empty chunk when the shipper is closed and drained.
func (s *Shipper) nextChunk(number int) (chunk []byte, offset int64) {
	select {
	case <-s.hasLines:
	case <-s.closed:
		return s.takePending()
	}
	select {
	case <-time.After(min(minBatchDelay*time.Duration(1+number/32), maxBatchDelay)):
	case <-s.hasChunk:
	case <-s.closed:
	}
	return s.takePending()
}

// takePending removes and returns the pending lines, preceded by a note if any were dropped.
func (s *Shipper) takePending() (chunk []byte, offset int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	chunk = s.pending
	if s.dropped > 0 {
		note := fmt.Sprintf("weir: %d log lines were dropped here because they could not be written to the blob store", s.dropped)
		chunk = append(encodeLine("stderr", note), chunk...)
	}
	s.lost += s.dropped
	s.pending, s.dropped = nil, 0
	for _, signal := range []chan struct{}{s.hasLines, s.hasChunk} {
		select {
		case <-signal:
		default:
		}
	}
	s.hasSpace.Broadcast()
	return chunk, s.offset
}

// setOffset records the offset in the source file up to which lines have been added.
func (s *Shipper) setOffset(offset int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.offset = offset
}

// put stores a chunk, and retries until it succeeds or ctx is canceled.
func (s *Shipper) put(ctx context.Context, key string, chunk []byte) bool {
	for {
		attempt, cancel := context.WithTimeout(ctx, storeTimeout)
		err := s.store.Put(attempt, key, chunk)
		cancel()
		s.setFailing(err)
		if err == nil {
			return true
		}
		if !wait.Sleep(ctx, retryInterval) {
			return false
		}
	}
}

// setFailing records whether the store is failing, and wakes blocked writers.
func (s *Shipper) setFailing(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil && !s.failing {
		s.logger.Warn("cannot store the task log; retrying", "error", err)
	}
	s.failing = err != nil
	s.hasSpace.Broadcast()
}

// add appends a line. If the buffer is full, it blocks while the store works, and drops the oldest lines while the
// store fails.
func (s *Shipper) add(stream, text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	line := s.limit.admit(logLine{time.Now(), stream, text})
	if line == nil {
		return
	}
	for len(s.pending)+len(line) > maxPendingBytes && !s.failing {
		s.hasSpace.Wait()
	}
	if excess := len(s.pending) + len(line) - maxPendingBytes; excess > 0 {
		end := excess + bytes.IndexByte(s.pending[excess-1:], '\n') // the end of the line that contains the last excess byte
		s.dropped += bytes.Count(s.pending[:end], newline)
		s.pending = append(s.pending[:0], s.pending[end:]...)
	}
	s.pending = append(s.pending, line...)
	wait.Notify(s.hasLines)
	if len(s.pending) >= chunkBytes {
		wait.Notify(s.hasChunk)
	}
}

var newline = []byte{'\n'}

func encodeLine(stream, text string) []byte { return logLine{time.Now(), stream, text}.encode() }

func (l logLine) encode() []byte {
	line, err := json.Marshal(struct {
		Time   time.Time `json:"t"`
		Stream string    `json:"s"`
		Text   string    `json:"m"`
	}{l.time.UTC(), l.stream, l.text})
	if err != nil {
		panic(fmt.Sprintf("agent: marshal a log line: %v", err)) // possible only after the year 9999
	}
	return append(line, '\n')
}
