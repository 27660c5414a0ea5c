package agent

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/weir-ml/weir/internal/blob"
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
	failing  bool
	offset   int64 // see setOffset
	// limit is nil if the log is unlimited. It is set before the first line.
	limit *logLimit
}

func openJournal(store blob.Store, prefix string, logger *slog.Logger) *Shipper {
	return resumeJournal(store, prefix, logger, 0, nil)
}

// Open starts a shipper that appends to a log with the given number of stored chunks. onStored may be nil. The caller
// must call Close.
func resumeJournal(store blob.Store, prefix string, logger *slog.Logger, chunks int, onStored func(number int, offset int64)) *Shipper {
	// The context is independent of the agent's, because the last lines matter most during shutdown.
	ctx, cancel := context.WithCancel(context.Background())
	j := &Shipper{
		store: store, prefix: prefix, logger: logger, baseChunk: chunks, onStored: onStored,
		hasLines: make(chan struct{}, 1), hasChunk: make(chan struct{}, 1),
		closed: make(chan struct{}), done: make(chan struct{}), cancel: cancel,
	}
	j.hasSpace.L = &j.mu
	go j.upload(ctx)
	return j
}

// Close uploads the remaining output, and gives up after closeTimeout. The shipper's streams must not be used
// afterward.
func (j *Shipper) Close() {
	timer := time.AfterFunc(closeTimeout, j.cancel)
	j.mu.Lock()
	j.pending = append(j.pending, j.limit.finish()...)
	j.mu.Unlock()
	close(j.closed)
	<-j.done
	timer.Stop()
	j.cancel()
}

// upload stores chunks in order until the shipper is closed.
func (j *Shipper) upload(ctx context.Context) {
	defer close(j.done)
	for number := j.baseChunk + 1; ; number++ {
		chunk, offset := j.nextChunk(number)
		if len(chunk) == 0 {
			return
		}
		if !j.put(ctx, fmt.Sprintf("%s/%08d.jsonl", j.prefix, number), chunk) {
			rest, _ := j.takePending()
			j.logger.Warn("cannot store the end of the task log", "lines", bytes.Count(chunk, newline)+bytes.Count(rest, newline))
			return
		}
		if j.onStored != nil {
			j.onStored(number, offset)
		}
	}
}

// nextChunk waits for the next batch of lines. It returns an empty chunk when the shipper is closed and drained.
func (j *Shipper) nextChunk(number int) (chunk []byte, offset int64) {
	select {
	case <-j.hasLines:
	case <-j.closed:
		return j.takePending()
	}
	timer := time.NewTimer(min(minBatchDelay*time.Duration(1+number/32), maxBatchDelay))
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-j.hasChunk:
	case <-j.closed:
	}
	return j.takePending()
}

// takePending removes and returns the pending lines, preceded by a note if any were dropped.
func (j *Shipper) takePending() (chunk []byte, offset int64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	chunk = j.pending
	if j.dropped > 0 {
		note := fmt.Sprintf("weir: %d log lines were dropped here because they could not be written to the blob store", j.dropped)
		chunk = append(encodeLine("stderr", note), chunk...)
	}
	j.pending, j.dropped = nil, 0
	for _, signal := range []chan struct{}{j.hasLines, j.hasChunk} {
		select {
		case <-signal:
		default:
		}
	}
	j.hasSpace.Broadcast()
	return chunk, j.offset
}

// setOffset records the offset in the source file up to which lines have been added.
func (j *Shipper) setOffset(offset int64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.offset = offset
}

// put stores a chunk, and retries until it succeeds or ctx is canceled.
func (j *Shipper) put(ctx context.Context, key string, chunk []byte) bool {
	for {
		attempt, cancel := context.WithTimeout(ctx, storeTimeout)
		err := j.store.Put(attempt, key, chunk)
		cancel()
		j.setFailing(err)
		if err == nil {
			return true
		}
		select {
		case <-ctx.Done():
			return false
		case <-time.After(retryInterval):
		}
	}
}

// setFailing records whether the store is failing, and wakes blocked writers.
func (j *Shipper) setFailing(err error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if err != nil && !j.failing {
		j.logger.Warn("cannot store the task log; retrying", "error", err)
	}
	j.failing = err != nil
	j.hasSpace.Broadcast()
}

// add appends a line. If the buffer is full, it blocks while the store works, and drops the oldest lines while the
// store fails.
func (j *Shipper) add(stream, text string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	line := j.limit.admit(logLine{time.Now(), stream, text})
	if line == nil {
		return
	}
	for len(j.pending)+len(line) > maxPendingBytes && !j.failing {
		j.hasSpace.Wait()
	}
	if excess := len(j.pending) + len(line) - maxPendingBytes; excess > 0 {
		end := excess + bytes.IndexByte(j.pending[excess-1:], '\n') // the end of the line that contains the last excess byte
		j.dropped += bytes.Count(j.pending[:end], newline)
		j.pending = append(j.pending[:0], j.pending[end:]...)
	}
	j.pending = append(j.pending, line...)
	Notify(j.hasLines)
	if len(j.pending) >= chunkBytes {
		Notify(j.hasChunk)
	}
}

// Notify signals a channel of capacity one without blocking. Signals that are not received in between coalesce.
func Notify(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

var newline = []byte{'\n'}

func encodeLine(stream, text string) []byte { return logLine{time.Now(), stream, text}.encode() }

func (l logLine) encode() []byte {
	line, err := json.Marshal(struct {
		Time   time.Time `json:"t"`
		Stream string    `json:"s"`
		Text   string    `json:"m"`
	}{l.at.UTC(), l.stream, l.text})
	if err != nil {
		panic(fmt.Sprintf("agent: marshal a log line: %v", err)) // possible only after the year 9999
	}
	return append(line, '\n')
}

// lineWriter splits one output stream of a process into lines for a Shipper. It is not safe for concurrent use.
type lineWriter struct {
	shipper *Shipper
	stream  string
	rest    []byte // an unterminated line
	last    string // the last line that is not blank
}

func (j *Shipper) newLineWriter(name string) *lineWriter {
	return &lineWriter{shipper: j, stream: name}
}

// Write never fails. It blocks while the shipper's buffer is full.
func (l *lineWriter) Write(p []byte) (int, error) {
	written := len(p)
	for len(p) > 0 {
		window := p[:min(len(p), maxLineBytes-len(l.rest))]
		end := bytes.IndexByte(window, '\n')
		if end < 0 {
			l.rest = append(l.rest, window...)
			p = p[len(window):]
			if len(l.rest) == maxLineBytes {
				l.flush()
			}
			continue
		}
		l.rest = append(l.rest, window[:end]...)
		p = p[end+1:]
		l.flush()
	}
	return written, nil
}

func (l *lineWriter) flush() {
	text := string(bytes.TrimSuffix(l.rest, []byte{'\r'}))
	l.shipper.add(l.stream, text)
	if strings.TrimSpace(text) != "" {
		l.last = text
	}
	l.rest = l.rest[:0]
}

// finish flushes an unterminated last line.
func (l *lineWriter) finish() {
	if len(l.rest) > 0 {
		l.flush()
	}
}

// maxReasonRunes bounds the excerpt in a failure message. The log has the full line.
const maxReasonRunes = 200

// LastLine returns the last nonblank line, truncated. For a failed command, that is usually its error message.
func (l *lineWriter) LastLine() string {
	text := []rune(strings.ToValidUTF8(strings.TrimSpace(l.last), "\uFFFD"))
	if len(text) > maxReasonRunes {
		return string(text[:maxReasonRunes-1]) + "…"
	}
	return string(text)
}
