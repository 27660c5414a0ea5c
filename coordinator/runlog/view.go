package runlog

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"sort"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weir-ml/weir/internal/blob"
)

// View is an immutable snapshot of a log.
type View struct {
	store                blob.Store
	settled, tail        []span
	numSettled, numLines uint32
	tasks                []task
	ended                time.Time
}

// Process is a task that has written output.
type Process struct {
	TaskID string
	Lines  uint64
}

// Processes returns the tasks in the log. Their order is stable across views.
func (v *View) Processes() []Process {
	list := make([]Process, len(v.tasks))
	for i, t := range v.tasks {
		list[i] = Process{t.id, uint64(t.lines)}
	}
	return list
}

// span returns span i and its number of lines.
func (v *View) span(i int) (s span, lines uint32) {
	end := v.numLines
	if i+1 < v.numSpans() {
		end = v.rawSpan(i + 1).number
	}
	s = v.rawSpan(i)
	return s, end - s.number
}

func (v *View) rawSpan(i int) span {
	if i < len(v.settled) {
		return v.settled[i]
	}
	return v.tail[i-len(v.settled)]
}

func (v *View) numSpans() int { return len(v.settled) + len(v.tail) }

// Selection is a log filtered to some of its tasks. A line's position is its 1-based index in the selection; its number
// is its 1-based index in the whole log.
type Selection struct {
	*View
	selected []bool // indexed by task; nil selects all
	// Total is the number of lines, and Settled is the number of lines whose positions are final.
	Total, Settled uint64
}

// Select returns the lines of the tasks for which match returns true. A nil match selects all.
func (v *View) Select(match func(taskID string) bool) *Selection {
	s := &Selection{View: v, Total: uint64(v.numLines), Settled: uint64(v.numSettled)}
	if match == nil {
		return s
	}
	s.selected, s.Total = make([]bool, len(v.tasks)), 0
	for i, t := range v.tasks {
		s.selected[i] = match(t.id)
		if s.selected[i] {
			s.Total += uint64(t.lines)
		}
	}
	s.Settled = s.Total
	for i := len(v.settled); i < v.numSpans(); i++ {
		if p, lines := v.span(i); s.selected[p.task] {
			s.Settled -= uint64(lines)
		}
	}
	return s
}

// selectedSpan is a span within a selection.
type selectedSpan struct {
	span
	lines    uint32
	position uint64 // the position of its first line
}

// forEachSpan calls yield for the selected pieces that have lines at or after position from, until yield returns false.
func (s *Selection) forEachSpan(from uint64, yield func(selectedSpan) bool) {
	i, position := 0, uint64(1)
	if s.selected == nil && from > 1 { // Positions equal numbers, so binary search applies.
		i = max(sort.Search(s.numSpans(), func(i int) bool { return uint64(s.rawSpan(i).number) >= from })-1, 0)
		if s.numSpans() > 0 {
			position = uint64(s.rawSpan(i).number) + 1
		}
	}
	for ; i < s.numSpans(); i++ {
		p, lines := s.span(i)
		if s.selected != nil && !s.selected[p.task] {
			continue
		}
		if position+uint64(lines) > from && !yield(selectedSpan{p, lines, position}) {
			return
		}
		position += uint64(lines)
	}
}

// PositionOf returns the position of the first selected line whose number is at least number, or Total+1 if there is
// none.
func (s *Selection) PositionOf(number uint64) uint64 {
	if s.selected == nil {
		return min(max(number, 1), s.Total+1)
	}
	position := s.Total + 1
	s.forEachSpan(1, func(p selectedSpan) bool {
		if uint64(p.number)+uint64(p.lines) < number {
			return true
		}
		position = p.position + max(number, uint64(p.number)+1) - uint64(p.number) - 1
		return false
	})
	return position
}

// PositionIn returns the position of a task's line, given its 0-based index within the task, or 0 if it is not
// selected.
func (s *Selection) PositionIn(taskID string, line uint64) (position uint64) {
	task := slices.IndexFunc(s.tasks, func(t task) bool { return t.id == taskID })
	s.forEachSpan(1, func(p selectedSpan) bool {
		if int(p.task) == task && uint64(p.first) <= line && line < uint64(p.first)+uint64(p.lines) {
			position = p.position + line - uint64(p.first)
		}
		return position == 0
	})
	return position
}

// FirstError returns the position of the first line that looks like an error, or 0 if there is none.
func (s *Selection) FirstError() (position uint64) {
	s.forEachSpan(1, func(p selectedSpan) bool {
		if firstError := s.tasks[p.task].firstError; p.first <= firstError && uint64(firstError) < uint64(p.first)+uint64(p.lines) {
			position = p.position + uint64(firstError-p.first)
		}
		return position == 0
	})
	return position
}

// NumberedLine is a line with its number and its task.
type NumberedLine struct {
	Line
	Number  uint64 // in the whole log, from 1
	Process int    // index into Processes
	TaskID  string
}

// Read returns up to limit lines, starting at position from.
func (s *Selection) Read(ctx context.Context, from uint64, limit int) ([]NumberedLine, error) {
	from = max(from, 1)
	if from > s.Total || limit <= 0 {
		return nil, nil
	}
	positions := make([]uint64, min(uint64(limit), s.Total-from+1))
	for i := range positions {
		positions[i] = from + uint64(i)
	}
	return s.ReadAt(ctx, positions)
}

// ReadAt returns the lines at the given positions, which must be ascending and within the selection.
func (s *Selection) ReadAt(ctx context.Context, positions []uint64) ([]NumberedLine, error) {
	if len(positions) == 0 {
		return nil, nil
	}
	result := make([]NumberedLine, 0, len(positions))
	requests := make(map[chunkID][]lineRequest)
	s.forEachSpan(positions[0], func(p selectedSpan) bool {
		for len(result) < len(positions) && positions[len(result)] < p.position+uint64(p.lines) {
			n := uint32(positions[len(result)] - p.position)
			id, line := s.find(p.task, p.first+n)
			requests[id] = append(requests[id], lineRequest{line, len(result)})
			result = append(result, NumberedLine{Number: uint64(p.number+n) + 1, Process: int(p.task), TaskID: s.tasks[p.task].id})
		}
		return len(result) < len(positions)
	})
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(maxParallelReads)
	for id, lines := range requests {
		group.Go(func() error {
			chunk := s.tasks[id.task].chunks[id.chunk]
			content, err := ReadChunk(ctx, s.store, chunk.key)
			if err != nil {
				return fmt.Errorf("read logs: %w", err)
			}
			first := lines[0].line // They are ascending.
			decoded := decodePart(content, int(first), int(lines[len(lines)-1].line)+1)
			for _, request := range lines {
				if offset := int(request.line - first); offset < len(decoded) {
					result[request.resultIndex].Line = decoded[offset]
				}
			}
			return nil
		})
	}
	return result, group.Wait()
}

// Last returns up to limit last lines of a task, and the 0-based index of the first of them within the task. It returns
// no lines for an unknown task.
func (v *View) Last(ctx context.Context, taskID string, limit int) (lines []Line, first uint64, err error) {
	i := slices.IndexFunc(v.tasks, func(t task) bool { return t.id == taskID })
	if i < 0 {
		return nil, 0, nil
	}
	chunks := v.tasks[i].chunks
	keys := make([]string, len(chunks))
	for i, chunk := range chunks {
		keys[i] = chunk.key
	}
	lines, err = last(ctx, v.store, keys, limit)
	return lines, uint64(v.tasks[i].lines) - uint64(len(lines)), err
}

// Last returns up to limit last lines of a task, without indexing the log of its run.
func Last(ctx context.Context, store blob.Store, taskID string, limit int) ([]Line, error) {
	objects, err := store.List(ctx, root+taskID+"/")
	if err != nil {
		return nil, fmt.Errorf("list logs: %w", err)
	}
	keys := make([]string, len(objects))
	for i, object := range objects {
		keys[i] = object.Key
	}
	return last(ctx, store, keys, limit)
}

// last reads chunks backwards until it has limit lines.
func last(ctx context.Context, store blob.Store, keys []string, limit int) (lines []Line, err error) {
	for _, key := range slices.Backward(keys) {
		content, err := ReadChunk(ctx, store, key)
		if err != nil {
			return nil, fmt.Errorf("read logs: %w", err)
		}
		count := bytes.Count(content, newline)
		if len(content) > 0 && content[len(content)-1] != '\n' {
			count++
		}
		lines = append(decodePart(content, max(count-limit+len(lines), 0), count), lines...)
		if len(lines) >= limit {
			return lines, nil
		}
	}
	return lines, nil
}

// chunkID identifies a chunk of a task.
type chunkID struct {
	task  uint32
	chunk int
}

// lineRequest is a line of a chunk and its index in the result.
type lineRequest struct {
	line        uint32
	resultIndex int
}

// find returns the chunk that contains a task's line, and the line's index in that chunk.
func (v *View) find(task, line uint32) (chunkID, uint32) {
	chunks := v.tasks[task].chunks
	i := sort.Search(len(chunks), func(i int) bool { return chunks[i].first > line }) - 1
	return chunkID{task, i}, line - chunks[i].first
}
