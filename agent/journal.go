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
	gatherTime    = 250 * time.Millisecond
	maxGatherTime = 2 * time.Second
	// storeTimeout bounds one upload, retryInterval is the delay after a failed one, and closeTimeout is how long Close
	// waits for the rest of the log.
	storeTimeout    = 10 * time.Second
	storePause      = 250 * time.Millisecond
	lastStoreWithin = 5 * time.Second
)

// Shipper uploads one task's output to the blob store, as numbered chunks of JSON lines below a prefix:
//
//	{"t": RFC 3339 time, "s": "stdout" or "stderr", "m": text}
//
// A process that writes faster than the store accepts is subject to backpressure. While the store is failing, the
// oldest lines are dropped instead and replaced by a note with their count, so that an outage never blocks a task.
type journal struct {
	store  blob.Store
	prefix string
	logger *slog.Logger
	// baseChunk is the number of chunks that were stored earlier. onStored, if not nil, is called with each new chunk's
	// number and the source offset that it reaches.
	first  int
	stored func(number int, reached int64)

	news    chan struct{} // signaled while lines are pending
	full    chan struct{} // signaled while a full chunk is pending
	closed  chan struct{}
	done    chan struct{} // closed when the upload goroutine has exited
	abandon func()        // cancels all uploads

	mu      sync.Mutex // guards the fields below
	room    sync.Cond  // signaled when pending is taken or the store starts failing
	pending []byte     // encoded lines
	dropped int        // lines dropped before pending
	failing bool
	reached int64 // see setOffset
	// limit is nil if the log is unlimited. It is set before the first line.
	limit *logLimit
}

func openJournal(store blob.Store, prefix string, logger *slog.Logger) *journal {
	return resumeJournal(store, prefix, logger, 0, nil)
}

// Open starts a shipper that appends to a log with the given number of stored chunks. onStored may be nil. The caller
// must call Close.
func resumeJournal(store blob.Store, prefix string, logger *slog.Logger, chunks int, stored func(number int, reached int64)) *journal {
	// The context is independent of the agent's, because the last lines matter most during shutdown.
	ctx, abandon := context.WithCancel(context.Background())
	j := &journal{
		store: store, prefix: prefix, logger: logger, first: chunks, stored: stored,
		news: make(chan struct{}, 1), full: make(chan struct{}, 1),
		closed: make(chan struct{}), done: make(chan struct{}), abandon: abandon,
	}
	j.room.L = &j.mu
	go j.write(ctx)
	return j
}

// Close uploads the remaining output, and gives up after closeTimeout. The shipper's streams must not be used
// afterward.
func (j *journal) close() {
	timer := time.AfterFunc(lastStoreWithin, j.abandon)
	j.mu.Lock()
	j.pending = append(j.pending, j.limit.finish()...)
	j.mu.Unlock()
	close(j.closed)
	<-j.done
	timer.Stop()
	j.abandon()
}

// upload stores chunks in order until the shipper is closed.
func (j *journal) write(ctx context.Context) {
	defer close(j.done)
	for number := j.first + 1; ; number++ {
		chunk, reached := j.gather(number)
		if len(chunk) == 0 {
			return
		}
		if !j.put(ctx, fmt.Sprintf("%s/%08d.jsonl", j.prefix, number), chunk) {
			rest, _ := j.take()
			j.logger.Warn("cannot store the end of the task log", "lines", bytes.Count(chunk, newline)+bytes.Count(rest, newline))
			return
		}
		if j.stored != nil {
			j.stored(number, reached)
		}
	}
}

// nextChunk waits for the next batch of lines. It returns an empty chunk when the shipper is closed and drained.
func (j *journal) gather(number int) (chunk []byte, reached int64) {
	select {
	case <-j.news:
	case <-j.closed:
		return j.take()
	}
	wait := time.NewTimer(min(gatherTime*time.Duration(1+number/32), maxGatherTime))
	defer wait.Stop()
	select {
	case <-wait.C:
	case <-j.full:
	case <-j.closed:
	}
	return j.take()
}

// takePending removes and returns the pending lines, preceded by a note if any were dropped.
func (j *journal) take() (chunk []byte, reached int64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	chunk = j.pending
	if j.dropped > 0 {
		note := fmt.Sprintf("weir: %d log lines were dropped here because they could not be written to the blob store", j.dropped)
		chunk = append(encodeLine("stderr", note), chunk...)
	}
	j.pending, j.dropped = nil, 0
	for _, signal := range []chan struct{}{j.news, j.full} {
		select {
		case <-signal:
		default:
		}
	}
	j.room.Broadcast()
	return chunk, j.reached
}

// setOffset records the offset in the source file up to which lines have been added.
func (j *journal) reach(offset int64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.reached = offset
}

// put stores a chunk, and retries until it succeeds or ctx is canceled.
func (j *journal) put(ctx context.Context, key string, chunk []byte) bool {
	for {
		try, cancel := context.WithTimeout(ctx, storeTimeout)
		err := j.store.Put(try, key, chunk)
		cancel()
		j.setFailing(err)
		if err == nil {
			return true
		}
		select {
		case <-ctx.Done():
			return false
		case <-time.After(storePause):
		}
	}
}

// setFailing records whether the store is failing, and wakes blocked writers.
func (j *journal) setFailing(err error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if err != nil && !j.failing {
		j.logger.Warn("cannot store the task log; retrying", "error", err)
	}
	j.failing = err != nil
	j.room.Broadcast()
}

// add appends a line. If the buffer is full, it blocks while the store works, and drops the oldest lines while the
// store fails.
func (j *journal) add(stream, text string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	line := j.limit.admit(logLine{time.Now(), stream, text})
	if line == nil {
		return
	}
	for len(j.pending)+len(line) > maxPendingBytes && !j.failing {
		j.room.Wait()
	}
	if excess := len(j.pending) + len(line) - maxPendingBytes; excess > 0 {
		end := excess + bytes.IndexByte(j.pending[excess-1:], '\n') // the end of the line that contains the last excess byte
		j.dropped += bytes.Count(j.pending[:end], newline)
		j.pending = append(j.pending[:0], j.pending[end:]...)
	}
	j.pending = append(j.pending, line...)
	wake(j.news)
	if len(j.pending) >= chunkBytes {
		wake(j.full)
	}
}

// Notify signals a channel of capacity one without blocking. Signals that are not received in between coalesce.
func wake(c chan struct{}) {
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
type lines struct {
	journal *journal
	stream  string
	rest    []byte // an unterminated line
	last    string // the last line that is not blank
}

func (j *journal) stream(name string) *lines { return &lines{journal: j, stream: name} }

// Write never fails. It blocks while the shipper's buffer is full.
func (l *lines) Write(p []byte) (int, error) {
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

func (l *lines) flush() {
	text := string(bytes.TrimSuffix(l.rest, []byte{'\r'}))
	l.journal.add(l.stream, text)
	if strings.TrimSpace(text) != "" {
		l.last = text
	}
	l.rest = l.rest[:0]
}

// finish flushes an unterminated last line.
func (l *lines) end() {
	if len(l.rest) > 0 {
		l.flush()
	}
}

// maxReasonRunes bounds the excerpt in a failure message. The log has the full line.
const maxReasonRunes = 200

// LastLine returns the last nonblank line, truncated. For a failed command, that is usually its error message.
func (l *lines) reason() string {
	text := []rune(strings.ToValidUTF8(strings.TrimSpace(l.last), "\uFFFD"))
	if len(text) > maxReasonRunes {
		return string(text[:maxReasonRunes-1]) + "…"
	}
	return string(text)
}
