package runlog

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/state/explain"
)

const (
	// maxChunkBytes limits the size of a chunk that is read. Agents write smaller ones.
	maxChunkBytes = 8 << 20
	// minPollInterval is the minimum time between two listings of a log's chunks.
	minPollInterval = 250 * time.Millisecond
	// settleTime is the age at which a line's number becomes final. Agents upload output with a delay of up to two
	// seconds.
	settleTime = 5 * time.Second
	// maxParallelReads and maxParallelLists limit concurrent requests to the blob store.
	maxParallelReads = 8
	maxParallelLists = 32
)

// Source specifies where the log of a run is stored.
type Source struct {
	Run string
	// Prefixes are the key prefixes that contain one directory per task. Later calls may add prefixes.
	Prefixes []string
	// Ended is when the run ended, once none of its processes can write any more. Until then it is zero.
	Ended time.Time
}

// log is the index of one run's log. Its fields are guarded by lock, a channel so that waiting can be canceled.
type log struct {
	store blob.Store
	lock  chan struct{}
	known map[string]bool // keys of all indexed chunks
	// partial holds the chunks that an interrupted refresh had already scanned.
	partial map[string]chunkInfo
	byID    map[string]uint32
	tasks   []task  // ordered by discovery, then by the time of their first line
	queue   []queue // indexed by task
	// settled is append-only, so views can share it.
	settled []span
	lines   uint32 // number of lines in settled

	last        *View
	refreshedAt time.Time
}

// task is the index of one process's lines.
type task struct {
	id     string
	chunks []chunk // append-only
	lines  uint32
	// firstError is the first line that looks like an error, or noError.
	firstError uint32
}

const noError = math.MaxUint32

type chunk struct {
	key   string
	first uint32 // index of its first line within the task
}

func newLog(store blob.Store) *log {
	return &log{store: store, lock: make(chan struct{}, 1), known: make(map[string]bool), byID: make(map[string]uint32)}
}

// view returns a current view of the log and the approximate memory size of its index.
func (l *log) view(ctx context.Context, from Source, now time.Time) (view *View, size int, err error) {
	select {
	case l.lock <- struct{}{}:
		defer func() { <-l.lock }()
	case <-ctx.Done():
		return nil, 0, context.Cause(ctx)
	}
	if l.last != nil {
		isFinal := !from.Ended.IsZero() && l.last.ended.Equal(from.Ended)
		isRecent := from.Ended.IsZero() && l.last.ended.IsZero() && now.Sub(l.refreshedAt) < minPollInterval
		if isFinal || isRecent {
			return l.last, l.size(), nil
		}
	}
	if err := l.refresh(ctx, from.Prefixes); err != nil {
		return nil, l.size(), err
	}
	l.refreshedAt = now
	until := now.Add(-settleTime).UnixNano()
	if !from.Ended.IsZero() {
		until = math.MaxInt64
	}
	l.settle(until)
	tail, more := merge(slices.Clone(l.queue), math.MaxInt64, l.lines, 0)
	l.last = &View{
		store: l.store, settled: l.settled, tail: tail, numSettled: l.lines, numLines: l.lines + more, tasks: slices.Clone(l.tasks), ended: from.Ended,
	}
	return l.last, l.size(), nil
}

// settle assigns final numbers to the lines up to the given time. A line that arrives later is appended, even if it is
// older.
func (l *log) settle(until int64) {
	slack := int64(0)
	if len(l.settled) > manySpans {
		slack = coarseSlack
	}
	spans, lines := merge(l.queue, until, l.lines, slack)
	if len(spans) > 0 && len(l.settled) > 0 {
		if last := l.settled[len(l.settled)-1]; last.task == spans[0].task && last.first+spans[0].number-last.number == spans[0].first {
			spans = spans[1:] // It extends the last span.
		}
	}
	l.settled = append(l.settled, spans...)
	l.lines += lines
	for i := range l.queue {
		if len(l.queue[i].times) == 0 {
			l.queue[i].times = nil // Release the backing array.
		}
	}
}

// chunkInfo is the information that the index extracts from a chunk.
type chunkInfo struct {
	key        string
	task       string
	times      []int64
	firstError uint32 // as in task, but relative to the chunk
}

// refresh finds and indexes new chunks. If it fails or ctx is canceled, the next call reuses the chunks scanned so far.
func (l *log) refresh(ctx context.Context, prefixes []string) error {
	chunks, err := l.list(ctx, prefixes)
	if err != nil {
		return err
	}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(maxParallelReads)
	for i := range chunks {
		if cached, ok := l.partial[chunks[i].key]; ok {
			chunks[i] = cached
			continue
		}
		group.Go(func() error {
			content, err := ReadChunk(ctx, l.store, chunks[i].key)
			if err != nil {
				return fmt.Errorf("read logs: %w", err)
			}
			chunks[i].times, chunks[i].firstError = scan(content)
			return nil
		})
	}
	err = group.Wait()
	l.partial = nil
	if err != nil {
		l.partial = make(map[string]chunkInfo)
		for _, info := range chunks {
			if info.times != nil {
				l.partial[info.key] = info
			}
		}
		return err
	}
	l.addTasks(chunks)
	for _, info := range chunks {
		l.add(info)
	}
	return nil
}

// list returns the new chunks, in key order within each prefix.
func (l *log) list(ctx context.Context, prefixes []string) (chunks []chunkInfo, err error) {
	found := make([][]blob.Object, len(prefixes)) // List in parallel: there may be thousands of child runs and a slow store.
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(maxParallelLists)
	for i, prefix := range prefixes {
		group.Go(func() (err error) {
			if found[i], err = l.store.List(ctx, prefix); err != nil {
				return fmt.Errorf("list logs: %w", err)
			}
			return nil
		})
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	for _, object := range slices.Concat(found...) {
		if end := strings.LastIndexByte(object.Key, '/'); !l.known[object.Key] && end > len(root) {
			chunks = append(chunks, chunkInfo{key: object.Key, task: object.Key[len(root):end]})
		}
	}
	return chunks, nil
}

// root is the key prefix of all logs.
const root = "logs/"

// addTasks assigns indexes to new tasks, in the order of their first lines.
func (l *log) addTasks(chunks []chunkInfo) {
	var added []chunkInfo
	for _, n := range chunks {
		if _, known := l.byID[n.task]; !known && len(n.times) > 0 {
			l.byID[n.task] = 0
			added = append(added, n)
		}
	}
	slices.SortStableFunc(added, func(a, b chunkInfo) int { return int(min(max(a.times[0]-b.times[0], -1), 1)) })
	for _, n := range added {
		l.byID[n.task] = uint32(len(l.tasks))
		l.queue = append(l.queue, queue{task: uint32(len(l.tasks))})
		l.tasks = append(l.tasks, task{id: n.task, firstError: noError})
	}
}

// add appends the lines of a chunk to its task.
func (l *log) add(n chunkInfo) {
	l.known[n.key] = true
	if len(n.times) == 0 {
		return
	}
	i := l.byID[n.task]
	t := &l.tasks[i]
	t.chunks = append(t.chunks, chunk{key: n.key, first: t.lines})
	if t.firstError == noError && n.firstError != noError {
		t.firstError = t.lines + n.firstError
	}
	t.lines += uint32(len(n.times))
	l.queue[i].times = append(l.queue[i].times, n.times...)
}

// size returns the approximate memory size of the index in bytes.
func (l *log) size() int {
	n := 12*len(l.settled) + 200*len(l.known)
	for _, q := range l.queue {
		n += 8 * len(q.times)
	}
	for _, r := range l.partial {
		n += 8 * len(r.times)
	}
	return n
}

// scan returns the timestamps of a chunk's lines, and the index of the first line that looks like an error.
func scan(content []byte) (times []int64, firstError uint32) {
	times = make([]int64, 0, bytes.Count(content, newline)+1)
	firstError = noError
	mayHaveError := explain.MayContainError(content)
	var parser timeParser
	for raw := range bytes.Lines(content) {
		timestamp, ok := parser.parse(raw)
		if !ok {
			timestamp = decodeLine(raw, time.Unix(0, parser.last)).Time.UnixNano()
		}
		parser.last = timestamp
		if mayHaveError && firstError == noError && explain.MayContainError(raw) && explain.IsErrorLine(decodeLine(raw, time.Time{}).Text) {
			firstError = uint32(len(times))
		}
		times = append(times, timestamp)
	}
	return times, firstError
}

// timeParser parses line timestamps quickly by caching the minute, which consecutive lines usually share.
type timeParser struct {
	minute      []byte // such as {"t":"2026-03-01T12:00:
	minuteStart int64  // start of that minute
	last        int64  // time of the previous line
}

const minuteBytes = len(`{"t":"2026-03-01T12:00:`)

// parse returns the time of a line in exactly the format that agents write.
func (p *timeParser) parse(raw []byte) (timestamp int64, ok bool) {
	if len(raw) < minuteBytes+len(`00Z"`) {
		return 0, false
	}
	if minute := raw[:minuteBytes]; !bytes.Equal(minute, p.minute) {
		start, err := time.Parse(`{"t":"2006-01-02T15:04:`, string(minute))
		if err != nil {
			return 0, false
		}
		p.minute, p.minuteStart = minute, start.UnixNano()
	}
	unit := int64(10 * time.Second)
	for _, digit := range raw[minuteBytes:] {
		switch {
		case digit == 'Z':
			return p.minuteStart + timestamp, unit <= int64(100*time.Millisecond)
		case digit == '.' && unit == int64(100*time.Millisecond):
		case digit >= '0' && digit <= '9':
			timestamp += int64(digit-'0') * unit
			unit /= 10
		default:
			return 0, false
		}
	}
	return 0, false
}

// ReadChunk returns a chunk of a log. A damaged one ends with a warning, because the rest of the log is still useful.
func ReadChunk(ctx context.Context, store blob.Store, key string) ([]byte, error) {
	content, err := store.Get(ctx, key, maxChunkBytes)
	if !errors.Is(err, blob.ErrDamaged) {
		return content, err
	}
	remains, _ := blob.Salvage(nil, err)
	remains = remains[:bytes.LastIndexByte(remains, '\n')+1]
	return fmt.Appendf(remains, "weir: the lines above may be wrong or incomplete: %v\n", err), nil
}
