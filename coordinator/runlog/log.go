package runlog

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/explain"
)

const (
	// maxChunkBytes bounds a chunk that is read; agents write smaller ones.
	maxChunkBytes = 8 << 20
	// lookPause is the least time between two looks for new chunks of a log.
	lookPause = 250 * time.Millisecond
	// settleTime is how old a line has to be to get a place that stays: agents store what was written after up to two seconds.
	settleTime = 5 * time.Second
	// atOnce is how many chunks are read at once, and listedAtOnce how many folders are listed.
	atOnce       = 8
	listedAtOnce = 32
)

// Source says where the log of a run lies.
type Source struct {
	Run string
	// Prefixes are folders below which each task has one. More may come from one look to the next.
	Prefixes []string
	// Ended is when the run ended, if none of its processes is left to write anything. Else it is zero.
	Ended time.Time
}

// log is the index of one run. It belongs to whoever holds turn.
type log struct {
	store blob.Store
	turn  chan struct{}
	known map[string]bool // keys of all chunks that were found
	// read has chunks that somebody has read who did not wait for the others.
	read  map[string]scanned
	byID  map[string]uint32
	tasks []task  // in the order in which they were found first; then of their first lines
	queue []queue // by task
	// settled only grows, so others may go on reading what it was.
	settled []span
	lines   uint32 // in settled

	last   *View
	looked time.Time
}

// task is what is known of the lines of one process.
type task struct {
	id     string
	chunks []chunk // only grows
	lines  uint32
	// alarm is the first line that looks like an error, noAlarm if there is none.
	alarm uint32
}

const noAlarm = math.MaxUint32

type chunk struct {
	key   string
	first uint32 // its first line among those of the task
}

func newLog(store blob.Store) *log {
	return &log{store: store, turn: make(chan struct{}, 1), known: make(map[string]bool), byID: make(map[string]uint32)}
}

// look returns the log as it is now, and about what its index takes in memory.
func (l *log) look(ctx context.Context, from Source, now time.Time) (view *View, size int, err error) {
	select {
	case l.turn <- struct{}{}:
		defer func() { <-l.turn }()
	case <-ctx.Done():
		return nil, 0, context.Cause(ctx)
	}
	if l.last != nil {
		if !from.Ended.IsZero() && l.last.ended.Equal(from.Ended) || from.Ended.IsZero() && l.last.ended.IsZero() && now.Sub(l.looked) < lookPause {
			return l.last, l.size(), nil
		}
	}
	if err := l.renew(ctx, from.Prefixes); err != nil {
		return nil, l.size(), err
	}
	l.looked = now
	until := now.Add(-settleTime).UnixNano()
	if !from.Ended.IsZero() {
		until = math.MaxInt64
	}
	l.settle(until)
	tail, more := merge(slices.Clone(l.queue), math.MaxInt64, l.lines, 0)
	l.last = &View{store: l.store, settled: l.settled, tail: tail, numSettled: l.lines, numLines: l.lines + more, tasks: slices.Clone(l.tasks), ended: from.Ended}
	return l.last, l.size(), nil
}

// settle gives lines up to a moment their places for good. One that comes later stands where it came.
func (l *log) settle(until int64) {
	grain := int64(0)
	if len(l.settled) > manySpans {
		grain = coarse
	}
	spans, lines := merge(l.queue, until, l.lines, grain)
	if len(spans) > 0 && len(l.settled) > 0 {
		if last := l.settled[len(l.settled)-1]; last.task == spans[0].task && last.first+spans[0].number-last.number == spans[0].first {
			spans = spans[1:] // It is the same piece, which has grown.
		}
	}
	l.settled = append(l.settled, spans...)
	l.lines += lines
	for i := range l.queue {
		if len(l.queue[i].times) == 0 {
			l.queue[i].times = nil // and the memory that those before have left
		}
	}
}

// scanned is what the index keeps of a chunk.
type scanned struct {
	key   string
	task  string
	times []int64
	alarm uint32 // as in task, counted from the beginning of the chunk
}

// renew looks for chunks that are new and reads them. What was read stays if ctx ends: whoever comes back goes on there.
func (l *log) renew(ctx context.Context, prefixes []string) error {
	news, err := l.list(ctx, prefixes)
	if err != nil {
		return err
	}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(atOnce)
	for i := range news {
		if before, has := l.read[news[i].key]; has {
			news[i] = before
			continue
		}
		group.Go(func() error {
			content, err := l.store.Get(ctx, news[i].key, maxChunkBytes)
			if err != nil {
				return fmt.Errorf("read logs: %w", err)
			}
			news[i].times, news[i].alarm = scan(content)
			return nil
		})
	}
	err = group.Wait()
	l.read = nil
	if err != nil {
		l.read = make(map[string]scanned)
		for _, n := range news {
			if n.times != nil {
				l.read[n.key] = n
			}
		}
		return err
	}
	l.number(news)
	for _, n := range news {
		l.add(n)
	}
	return nil
}

// list returns the chunks that are new, in the order of their keys below each prefix.
func (l *log) list(ctx context.Context, prefixes []string) (news []scanned, err error) {
	found := make([][]blob.Object, len(prefixes)) // A step may have started thousands of runs, and a store be far away.
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(listedAtOnce)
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
			news = append(news, scanned{key: object.Key, task: object.Key[len(root):end]})
		}
	}
	return news, nil
}

// root begins the keys of all logs.
const root = "logs/"

// number gives new tasks their places, in the order in which they began to write.
func (l *log) number(news []scanned) {
	var begun []scanned
	for _, n := range news {
		if _, known := l.byID[n.task]; !known && len(n.times) > 0 {
			l.byID[n.task] = 0
			begun = append(begun, n)
		}
	}
	slices.SortStableFunc(begun, func(a, b scanned) int { return int(min(max(a.times[0]-b.times[0], -1), 1)) })
	for _, n := range begun {
		l.byID[n.task] = uint32(len(l.tasks))
		l.queue = append(l.queue, queue{task: uint32(len(l.tasks))})
		l.tasks = append(l.tasks, task{id: n.task, alarm: noAlarm})
	}
}

// add appends the lines of a chunk to those of its task.
func (l *log) add(n scanned) {
	l.known[n.key] = true
	if len(n.times) == 0 {
		return
	}
	i := l.byID[n.task]
	t := &l.tasks[i]
	t.chunks = append(t.chunks, chunk{key: n.key, first: t.lines})
	if t.alarm == noAlarm && n.alarm != noAlarm {
		t.alarm = t.lines + n.alarm
	}
	t.lines += uint32(len(n.times))
	l.queue[i].times = append(l.queue[i].times, n.times...)
}

// size is about what the index takes in memory.
func (l *log) size() int {
	n := 12*len(l.settled) + 200*len(l.known)
	for _, q := range l.queue {
		n += 8 * len(q.times)
	}
	for _, r := range l.read {
		n += 8 * len(r.times)
	}
	return n
}

// scan returns the times of the lines of a chunk, and the first line that looks like an error.
func scan(content []byte) (times []int64, alarm uint32) {
	times, alarm = make([]int64, 0, bytes.Count(content, newline)+1), noAlarm
	suspicious := explain.MayAlarm(content)
	var c clock
	for raw := range bytes.Lines(content) {
		at, ok := c.read(raw)
		if !ok {
			at = decodeLine(raw, time.Unix(0, c.last)).Time.UnixNano()
		}
		c.last = at
		if suspicious && alarm == noAlarm && explain.MayAlarm(raw) && explain.Alarms(decodeLine(raw, time.Time{}).Text) {
			alarm = uint32(len(times))
		}
		times = append(times, at)
	}
	return times, alarm
}

// clock reads the times of lines, which mostly are of the same minute as the one before.
type clock struct {
	minute []byte // such as {"t":"2026-03-01T12:00:
	begin  int64  // of the minute
	last   int64  // of the last line
}

const minuteBytes = len(`{"t":"2026-03-01T12:00:`)

// read returns the time of a line that is written exactly as agents do.
func (c *clock) read(raw []byte) (at int64, ok bool) {
	if len(raw) < minuteBytes+len(`00Z"`) {
		return 0, false
	}
	if minute := raw[:minuteBytes]; !bytes.Equal(minute, c.minute) {
		begin, err := time.Parse(`{"t":"2006-01-02T15:04:`, string(minute))
		if err != nil {
			return 0, false
		}
		c.minute, c.begin = minute, begin.UnixNano()
	}
	unit := int64(10 * time.Second)
	for _, digit := range raw[minuteBytes:] {
		switch {
		case digit == 'Z':
			return c.begin + at, unit <= int64(100*time.Millisecond)
		case digit == '.' && unit == int64(100*time.Millisecond):
		case digit >= '0' && digit <= '9':
			at += int64(digit-'0') * unit
			unit /= 10
		default:
			return 0, false
		}
	}
	return 0, false
}
